//! Every student has a row, whatever the others hand in.

use super::exports::graded;

/// Prints a ZIP archive whose members are its arguments, each as `NAME=CONTENT` in Python's bytes.
const ZIP: &str = r#"zipped() { python3 -c '
import sys, zipfile
class Raw(zipfile.ZipInfo):
    def _encodeFilenameFlags(self): return self.filename.encode("latin-1"), 0
with zipfile.ZipFile(sys.argv[1], "w") as archive:
    for member in sys.argv[2:]:
        name, content = (eval(part) for part in member.split("=", 1))
        archive.writestr(Raw(name), content, zipfile.ZIP_DEFLATED, 1)' "$@"; }"#;

#[test]
async fn large_handin_costs_only_its_own_files() {
    let script = r#"logs=(); for n in {1..12}; do logs+=("'b/$n.log'=bytes(31 << 20)"); done
        zipped x.zip "'a/a.py'='$right'" "'b/b.py'='$right'" "'c/../../c.py'='$right'" "'d/d.py'=b'#' * (33 << 20)" "${logs[@]}"
        mkdir y; cp x.zip y/a.zip; put y/b.py "$right"
        (ulimit -d 262144; grade x.zip; grade y)"#;
    let rows = graded(&format!("{ZIP}\n{script}")).await;
    let of_export = "a,accepted\nb,accepted\nc,not judged\nd,not judged\n";
    assert_eq!(
        rows,
        format!("{of_export}a.zip,not judged\nb.py,accepted\n")
    );
}

#[test]
async fn archive_loses_no_student() {
    // In Big5, these two names end with the byte of a backslash.
    let script = r#"zipped x.zip "'\xb3\x5c\xa5\x5c/a.py'='$right'" "'\xb3\x5c\xbb\x5c/a.py'='print(0)'" "'hidden/.gitkeep'=''"
        grade x.zip | cut -d , -f 2; grade --encoding big5 x.zip"#;
    let rows = graded(&format!("{ZIP}\n{script}")).await;
    let named = "hidden,not judged\n許功,accepted\n許蓋,wrong_answer\n";
    assert_eq!(rows, format!("not judged\naccepted\nwrong_answer\n{named}"));
}

#[test]
async fn oversized_package_is_refused_by_its_stated_size() {
    let script =
        r#"truncate -s 4G cases/1.in; "$0" problem push --time-limit 1 cases 2>&1 | tail -n 1"#;
    let refusal = graded(script).await;
    assert!(refusal.contains("1.in has 4096 MiB"), "{refusal}");
}
