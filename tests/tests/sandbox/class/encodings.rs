//! Files as Windows and spreadsheets save them: each gives the result of a clean file, or a message.

use super::exports::graded;

/// Runs a script. Its `save WAY FILE TEXT` writes a file as a program of that name does. `greet` is a
/// right program for the cases in `cases`, and `said` prints what a command says, and its exit code.
async fn with_editors(script: &str) -> String {
    let setup = r#"save() {
            case $1 in
                libreoffice) put "$2" "$3"; return ;;
                notepad) set -- '' UTF-8 "${@:2}" ;;
                excel) set -- '\xef\xbb\xbf' UTF-8 "${@:2}" ;;
                powershell) set -- '\xff\xfe' UTF-16LE "${@:2}" ;;
                unmarked) set -- '' UTF-16LE "${@:2}" ;;
                ansi) set -- '' CP1252 "${@:2}" ;;
            esac
            put "$3" "$1"; printf "$4" | sed 's/$/\r/' | iconv -f UTF-8 -t $2 >> "$3"
        }
        said() { "$0" "$@" 2>&1 && echo 'exit 0' || echo "exit $?"; }
        greet='print("Grüße,", input())\n'; put greet.py "$greet"; put cases/1.in 'Zoë\n'; put cases/1.out 'Grüße, Zoë\n'"#;
    graded(&format!("{setup}\n{script}")).await
}

/// Checks that the output of a script has these texts, in this order.
fn assert_says(printed: &str, texts: &[&str]) {
    let mut rest = printed;
    for text in texts {
        let found = rest.split_once(text);
        rest = found
            .unwrap_or_else(|| panic!("no {text:?} in {printed}"))
            .1;
    }
}

#[test]
async fn handin_in_another_encoding_is_not_judged() {
    let script = r##"for way in libreoffice notepad excel powershell ansi unmarked; do save $way x/$way.py "$greet"; done
        save ansi x/spyder.py "# -*- coding: utf-8 -*-\n$greet"; save ansi x/told.py "# coding: cp1252\n$greet"
        save ansi x/wrong.py 'print("Tschüß")\n'
        scores() { "$0" run --each --csv --tests cases x "$@" | tail -n +2 | cut -d , -f 1,3,4 | paste -sd ' '; }
        scores; scores --encoding windows-1252; scores --encoding utf-16le; said run --each --tests cases x/ansi.py greet.py"##;
    let printed = with_editors(script).await;
    let (right, none) = ("accepted,1", "not judged,");
    let class = |ansi, unmarked, wrong| {
        format!(
            "ansi.py,{ansi} excel.py,{right} libreoffice.py,{right} notepad.py,{right} powershell.py,{right} \
             spyder.py,{ansi} told.py,{right} unmarked.py,{unmarked} wrong.py,{wrong}\n"
        )
    };
    assert_says(
        &printed,
        &[
            &class(none, none, none),
            &class(right, none, "wrong_answer,0"),
            &class(none, right, none),
            "ansi.py is not UTF-8: byte 9 is wrong; save it as UTF-8",
            "--encoding windows-1252",
            "exit 125",
        ],
    );
}

#[test]
async fn all_sources_of_a_handin_are_decoded_and_its_data_is_not() {
    let script = r#"for way in powershell ansi; do
            save $way x/c-$way/greet.c '#include <stdio.h>\n#include "word.h"\nint main(void) { puts(WORD); }\n'
            save $way x/c-$way/word.h '#define WORD "Grüße, Zoë"\n'
            save $way x/py-$way/start.py 'import words\nassert open("a.dat", "rb").read() == b"\\xe9\\r\\n"\n'
            save $way x/py-$way/words.py "$greet"; put x/py-$way/a.dat '\xe9\r\n'
        done
        grade x; grade x --encoding cp1252"#;
    let class = |ansi| {
        format!("c-ansi,{ansi}\nc-powershell,accepted\npy-ansi,{ansi}\npy-powershell,accepted\n")
    };
    assert_eq!(
        with_editors(script).await,
        class("not judged") + &class("accepted")
    );
}

#[test]
async fn files_of_tests_are_read_or_named() {
    let script = r#"write() {
            save $1 t.csv 'input;expected\nZoë;Grüße, Zoë\n'; save $1 t.tsv 'input\texpected\nZoë\tGrüße, Zoë\n'; cp t.tsv t.txt
            save $1 t.json '[{"stdin": "Zoë", "expected": "Grüße, Zoë"}]\n'; save $1 t.yaml ' - {stdin: Zoë, expected: "Grüße, Zoë"}\n'
            save $1 t.toml '[[tests]]\nstdin = "Zoë"\nexpected = "Grüße, Zoë"\n'
            save $1 t/1.in 'Zoë\n'; save $1 t/1.out 'Grüße, Zoë\n'
        }
        all='t.csv t.tsv t.txt t.json t.yaml t.toml t'
        for way in libreoffice notepad; do write $way; "$0" run --tests t.csv greet.py >&2; done
        for way in excel powershell; do write $way; for tests in $all; do "$0" run --tests $tests greet.py >&2; done; done
        write ansi
        for tests in $all; do
            "$0" run --tests $tests --encoding windows-1252 greet.py >&2; said run --tests $tests greet.py
        done"#;
    let printed = with_editors(script).await;
    let mut texts = Vec::new();
    for name in ["t.csv", "t.tsv", "t.txt", "t.json", "t.yaml", "t.toml"] {
        texts.extend([name, " is not UTF-8: byte", "--encoding", "exit 2"]);
    }
    texts.extend(["1.out is not UTF-8", "--encoding"]);
    assert_says(&printed, &texts);
}

#[test]
async fn handin_whose_mark_and_declaration_differ_is_not_judged() {
    let script = r##"for way in excel powershell; do save $way x/$way.py "# coding: cp1252\n$greet"; done
        save excel x/plain.py '# coding: cp1252\nprint("Gr\\xfc\\xdfe,", input())\n'
        grade x; said run x/excel.py"##;
    assert_says(
        &with_editors(script).await,
        &[
            "excel.py,not judged\nplain.py,accepted\npowershell.py,not judged\n",
            "excel.py has a byte-order mark, but declares a code page",
        ],
    );
}

#[test]
async fn cases_in_unmarked_utf_16_are_read_or_named() {
    let script = r#"save unmarked t/1.in '5\n'; save unmarked t/1.out '6\n'; put next.py 'print(int(input()) + 1)'
        said run --tests t next.py; said problem push t --name next --time-limit 5
        "$0" run --tests t --encoding utf-16le next.py >&2
        "$0" problem push t --name next --time-limit 5 --encoding utf-16le >&2; said run --problem next next.py"#;
    let warning = ["1.out is not UTF-8 text", "utf-16le", "exit "];
    assert_says(
        &with_editors(script).await,
        &[&warning[..], &warning, &["exit 0"]].concat(),
    );
}

#[test]
async fn binary_cases_keep_their_bytes() {
    let script = r#"put t/1.in '\x89\x01\xe9'; put t/1.out 8901e9; put hex.py 'print(open(0, "rb").read().hex())'
        said run --tests t hex.py; said run --tests t --encoding windows-1252 hex.py"#;
    assert_says(&with_editors(script).await, &["exit 0", "exit 0"]);
}

#[test]
async fn files_of_a_problem_are_read_or_named() {
    let script = r#"put words.py 'word = "Grüße"'
        write() {
            save $1 test_words.py 'import unittest, words\nclass T(unittest.TestCase):\n  def test(self): self.assertEqual(words.word, "Grüße")\n'
            save $1 task.md 'Sag Grüße.\n'; save $1 begin/words.py 'word = "Ü"\n'; save $1 model/words.py 'word = "Grüße"\n'
        }
        store='problem put words --unit-tests test_words.py --statement task.md --starter begin --solution model'
        solve() { rm -rf got; "$0" problem start words got; cat got/words.py; "$0" run --problem words words.py >&2; }
        write powershell; "$0" $store >&2; solve
        write ansi; said $store; "$0" $store --encoding windows-1252 >&2; solve"#;
    let solved = ["Sag Grüße.", "word = \"Ü\""];
    let refused = ["test_words.py is not UTF-8", "--encoding", "exit 2"];
    assert_says(
        &with_editors(script).await,
        &[&solved[..], &refused, &solved].concat(),
    );
}

#[test]
async fn package_is_read_or_its_file_is_named() {
    let script = r#"write() {
            save $1 p/problem.yaml 'name: Grüße\n'; save $2 p/data/secret/1.in 'Zoë\n'; save $2 p/data/secret/1.ans 'Grüße, Zoë\n'
        }
        push='problem push p --time-limit 5'
        solve() { "$0" $push "$@" >&2; "$0" run --problem p greet.py >&2; "$0" problem list; }
        write powershell excel; solve
        write ansi ansi; said $push; solve --encoding windows-1252
        write notepad powershell; said $push; solve --encoding windows-1252"#;
    assert_says(
        &with_editors(script).await,
        &[
            "Grüße",
            "problem.yaml is not UTF-8: byte 8 is wrong",
            "exit 2",
            "Grüße",
            "data/secret/1.ans is not UTF-8",
            "--encoding",
        ],
    );
}

#[test]
async fn roster_and_samples_are_read_or_named() {
    let script = r#"row='{"task_id": "ü", "prompt": "", "entry_point": "f", "completion": "f = lambda: \\"ß\\"", "test": "def check(f): assert ord(f()) == 223"}\n'
        use() {
            save $1 $1.csv 'name,email\nZoë Groß,zoe@example.org\n'; said token import $1.csv --file $1$#.toml "${@:2}"
            save $1 $1.jsonl "$row"; said eval $1.jsonl "${@:2}"
        }
        for way in excel powershell; do use $way; done; use ansi; use ansi --encoding windows-1252"#;
    let read = ["Zoë Groß", "exit 0", "1 of 1 samples passed", "exit 0"];
    let refused = [
        "ansi.csv is not UTF-8",
        "--encoding",
        "ansi.jsonl:1: not scored: the line is not UTF-8",
        "--encoding",
    ];
    assert_says(
        &with_editors(script).await,
        &[&read.repeat(2)[..], &refused, &read].concat(),
    );
}
