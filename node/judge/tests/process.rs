//! Runs jobs as child processes without isolation.

use quorun_judge::Judge;
use quorun_model::Executor;

use crate::common;

fn with<F>(test: impl FnOnce(Judge) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    let directory = tempfile::tempdir().expect("a directory");
    common::with_judge(
        common::options(Executor::Process, directory.path().to_path_buf()),
        test,
    );
}

quorun_harness::long_modules!(suite);

/// The tests that all executors share.
mod suite {
    use super::with;
    use crate::common;

    suite!(with);
    judging!(with);
    mod contest {
        contest!(super::with);
    }
    files!(with);
    mod network {
        use quorun_model::job::Verdict;

        use super::common;

        network!(super::with);
    }
}
