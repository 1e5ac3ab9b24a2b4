//! The tests that all executors share, in native sandboxes. Those of the network cannot apply.

use quorun_executor::{Executor, Kind};

use crate::common;

fn with<F>(test: impl FnOnce(Executor) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    quorun_harness::required(quorun_harness::landlock());
    let folder = tempfile::tempdir().expect("a folder");
    common::with_executor(
        common::options(Kind::Native, folder.path().to_path_buf()),
        test,
    );
}

suite!(with);
judging!(with);
mod contest {
    contest!(super::with);
}
files!(with);

#[test]
fn address_sanitizer_accepts_a_correct_program() {
    with(|executor| async move {
        let mut task = common::task(common::c(), "int main(void) { return 0; }");
        task.language
            .compile
            .as_mut()
            .unwrap()
            .push("-fsanitize=address".to_owned());
        common::assert_prints(&common::run(&executor, task).await, b"");
    });
}
