//! Choice of the content in a draft that goes to the file store instead of the Raft log.

use super::draft::{Data, Draft, DraftFile};
use crate::limits::Ceilings;

/// Returns each [`Data::Spill`] of a draft that does not fit the limits for inline content.
pub fn oversized<'a>(draft: &'a mut Draft, ceilings: &Ceilings) -> Vec<&'a mut Data> {
    let mut found = Vec::new();
    let judging = &mut draft.judging;
    let checker = judging.checker.iter_mut().map(|own| &mut own.program);
    let judges = checker.chain(judging.interactor.as_deref_mut());
    let programs = judges.filter_map(|judge| judge.files.as_mut());
    for files in programs.chain([&mut draft.files]) {
        // The other half is for the files that cannot be stored.
        let mut room = ceilings.source_bytes / 2;
        for DraftFile { data, .. } in files {
            match room.checked_sub(spill_size(data)) {
                Some(left) => room = left,
                None => found.push(data),
            }
        }
    }
    let runs = judging.tests.as_ref().map_or(1, Vec::len);
    let share = ceilings.stdin_bytes / runs.max(1);
    let tests = judging.tests.iter_mut().flatten();
    let of_tests = tests.flat_map(|test| [&mut test.stdin, &mut test.expected]);
    let inputs = of_tests.chain([&mut draft.stdin]).flatten();
    found.extend(inputs.filter(|data| spill_size(data) > share));
    found
}

fn spill_size(data: &Data) -> usize {
    match data {
        Data::Spill(bytes) => bytes.len(),
        Data::Text(_) | Data::Bytes(_) | Data::Stored(_) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::submission::DraftTest;
    use crate::submission::sample::{self, CEILINGS};

    fn spill(size: usize) -> Data {
        Data::spill(vec![b'#'; size])
    }

    fn oversized_sizes(mut draft: Draft) -> Vec<usize> {
        let found = oversized(&mut draft, &CEILINGS);
        found.into_iter().map(|data| spill_size(data)).collect()
    }

    #[test]
    fn files_share_half_of_source_limit() {
        let inline = Data::Bytes(vec![0; 600].into());
        let files = [inline, spill(300), spill(201), spill(200), spill(1)];
        let draft = Draft {
            files: files.map(|data| DraftFile::new("a", data)).into(),
            stdin: Some(spill(CEILINGS.stdin_bytes)),
            ..Draft::default()
        };
        assert_eq!(oversized_sizes(draft), [201, 1]);
    }

    #[test]
    fn test_cases_share_stdin_limit() {
        let test = DraftTest {
            stdin: Some(spill(100)),
            expected: Some(spill(101)),
            ..DraftTest::default()
        };
        let mut draft = Draft::default();
        draft.judging.tests = Some(vec![test; 2]);
        assert_eq!(oversized_sizes(draft), [101, 101]);
    }

    #[test]
    fn only_text_of_programs_gets_unix_lines() {
        let draft = Draft {
            language: "python".to_owned(),
            files: vec![
                DraftFile::spill("a.py", "1\r\n"),
                DraftFile::spill("b.py", &b"\xff\r\n"[..]),
                DraftFile::new("c.py", Data::Bytes("1\r\n".into())),
                DraftFile::spill("d.txt", "1\r\n"),
            ],
            ..Draft::default()
        };
        let job = sample::rules().check(draft).unwrap();
        let contents: Vec<_> = job
            .files
            .iter()
            .map(|file| file.content.inline().unwrap())
            .collect();
        assert_eq!(contents, [&b"1\n"[..], b"\xff\r\n", b"1\r\n", b"1\r\n"]);
    }
}
