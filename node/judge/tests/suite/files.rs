//! Tests that every executor must pass, for jobs that refer to stored files.

macro_rules! files {
    ($with:path) => {
        use quorun_sandbox::JobFiles;
        use quorun_sandbox::StoredFile;
        use quorun_sandbox::StoredFiles;
        use quorun_model::Content;
        use quorun_model::FileHash;
        use quorun_model::StoredContent;

        /// Stored files. Each consists of one byte many times, of which the hash consists as well.
        struct Files(Vec<Content>);

        /// Returns a reference to a file that consists of `size` times the byte `fill`.
        fn stored(fill: u8, size: u64) -> Content {
            let hash = FileHash::new([fill; 32]);
            Content::Stored(StoredContent { hash, size })
        }

        struct Open(u8, u64);

        impl StoredFiles for Files {
            fn open(
                &self,
                hash: FileHash,
            ) -> futures::future::BoxFuture<'_, Result<Box<dyn StoredFile>, String>> {
                let file = self.0.iter().find(|file| file.stored().unwrap().hash == hash);
                let found = match file {
                    Some(file) => Ok(Box::new(Open(hash.as_bytes()[0], file.size())) as Box<dyn StoredFile>),
                    None => Err(format!("{hash} is gone")),
                };
                Box::pin(async { found })
            }
        }

        impl StoredFile for Open {
            fn read(
                &mut self,
                offset: u64,
            ) -> futures::future::BoxFuture<'_, Result<Bytes, String>> {
                // A damaged file cannot be read to its end.
                let piece = match (self.0, offset) {
                    (b'!', 3_000_000..) => Err("it is damaged".to_owned()),
                    _ => {
                        let length = (self.1 - offset).min(100_000);
                        Ok(vec![self.0; usize::try_from(length).unwrap()].into())
                    }
                };
                Box::pin(async { piece })
            }
        }

        fn with_files(mut task: quorun_judge::Task, files: &[Content]) -> quorun_judge::Task {
            task.files = JobFiles::new(Some(std::sync::Arc::new(Files(files.to_vec()))), None);
            task
        }

        #[test]
        fn stored_files_are_written_into_the_box() {
            $with(|judge| async move {
                let (small, large) = (stored(b'#', 2_000), stored(b'x', 5_000_001));
                let program = "#include \"small.h\"\n#include <stdio.h>\nint main(void) {\
                    FILE *f = fopen(\"data/large\", \"r\"); long n = 0; while (getc(f) == 'x') n++;\
                    printf(\"%ld\\n\", n); return 0; }";
                let mut task = common::task(common::c(), program);
                let file = |name: &str, content: &Content| SourceFile {
                    name: name.into(),
                    content: content.clone(), executable: false };
                task.spec.files.push(file("small.h", &stored(b'\n', 10)));
                task.spec.files.push(file("data/small", &small));
                task.spec.files.push(file("data/large", &large));
                let all = [small, large, stored(b'\n', 10)];
                let task = with_files(task, &all);
                let result = common::run(&judge, task.clone()).await;
                common::assert_prints(&result, b"5000001\n");
                // Each test case finds the files as well.
                let mut tested = task.clone();
                tested.spec.tests = common::cases(&[("", Some("5000001")), ("", Some("5000001"))]);
                let result = common::run(&judge, tested).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");

                let count = "import os\nprint(os.path.getsize('data/large'), os.path.getsize('data/small'))";
                let mut task = common::task(common::python(), count);
                task.spec.files.push(file("data/small", &all[0]));
                task.spec.files.push(file("data/large", &all[1]));
                let mut task = with_files(task, &all);
                task.spec.tests = common::cases(&[("", Some("5000001 2000")), ("", Some("5000001 2000"))]);
                let result = common::run(&judge, task).await;
                assert_eq!(result.outcome.verdict, Verdict::Accepted, "{result:?}");
            });
        }

        #[test]
        fn stored_stdin_is_a_file_or_a_pipe() {
            $with(|judge| async move {
                let source = "import os, stat, sys\n\
                    text = sys.stdin.buffer.read()\n\
                    print(len(text), set(text[:1] + text.strip(text[:1])), stat.S_ISREG(os.fstat(0).st_mode))\n";
                for (size, is_file) in [(0, "True"), (7, "True"), (5_000_000, "True"), (40_000_000, "True"), (70_000_000, "False")] {
                    let mut task = common::task(common::python(), source);
                    task.spec.stdin = stored(b'a', size);
                    let task = with_files(task, &[stored(b'a', size)]);
                    let result = common::run(&judge, task).await;
                    let set = if size == 0 { "set()" } else { "{97}" };
                    common::assert_prints(&result, format!("{size} {set} {is_file}\n").as_bytes());
                }
            });
        }

        #[test]
        fn test_cases_refer_to_stored_files() {
            $with(|judge| async move {
                let (text, other) = (stored(b'a', 3_000_000), stored(b'b', 3_000_000));
                let mut task = common::task(common::bash(), "cat");
                task.spec.limits.output_kb = 1000;
                let case = |stdin: &Content, expected: &Content| quorun_model::job::TestCase {
                    stdin: stdin.clone(),
                    expected: Some(expected.clone()),
                    ..Default::default()
                };
                task.spec.tests = vec![case(&text, &text), case(&text, &other), case(&other, &other)];
                let task = with_files(task, &[text, other]);
                use Verdict::{Accepted, WrongAnswer};
                let result = common::run(&judge, task.clone()).await;
                assert_eq!(verdicts(&result), [Accepted, WrongAnswer, Accepted], "{:?}", result.outcome);

                // A checker gets them as files.
                let checker = "import os, sys\n\
                    sizes = [os.path.getsize(name) for name in sys.argv[1:]]\n\
                    same = open('output').read() == open('expected').read()\n\
                    print(sizes)\nsys.exit(42 if same and sizes[0] == 3000000 else 43)\n";
                let mut checked = judged(task.clone(), common::python(), checker, &[]);
                checked.spec.tests = task.spec.tests;
                let result = common::run(&judge, checked).await;
                assert_eq!(verdicts(&result), [Accepted, WrongAnswer, Accepted], "{:?}", result.outcome);
            });
        }

        #[test]
        fn output_files_share_the_room_in_the_result() {
            $with(|judge| async move {
                let source = "printf 12345 > a; head -c 3000 /dev/zero > b; echo > c";
                let mut task = common::task(common::bash(), source);
                task.spec.limits.output_kb = 1;
                task.spec.outputs = ["a", "b", "c"].map(str::to_owned).to_vec();
                let files = common::run(&judge, task).await.output.files;
                let kept: Vec<_> = files.iter().map(|file| (file.content.len(), file.truncated)).collect();
                assert_eq!(kept, [(5, false), (1019, true), (0, true)], "{files:?}");
                assert!(files.iter().all(|file| file.stored.is_none() && file.not_stored.is_none()));
            });
        }

        #[test]
        fn unreadable_file_is_named() {
            $with(|judge| async move {
                for size in [5_000_000, 40_000_000] {
                    let mut task = common::task(common::bash(), "wc -c");
                    task.spec.stdin = stored(b'!', size);
                    let task = with_files(task, &[stored(b'!', size)]);
                    // Another node may be able to read it.
                    let message = common::given_back(&judge, task).await;
                    assert!(message.contains("it is damaged"), "{message}");
                }
            });
        }
    };
}
