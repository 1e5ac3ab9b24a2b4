//! The tests that all executors share, in native sandboxes. Those of the network cannot apply.

use quorun_judge::Judge;
use quorun_model::Executor;
use quorun_sandbox::Isolation;

use crate::common;

pub(crate) fn with_isolation<F>(
    isolation: Isolation,
    test: impl FnOnce(Judge) -> F + Send + 'static,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let directory = tempfile::tempdir().expect("a directory");
    let mut options = common::options(Executor::Native, directory.path().to_path_buf());
    options.native_isolation = Some(isolation);
    common::with_judge(options, test);
}

macro_rules! with_each_isolation {
    ($($module:ident: $isolation:ident),*) => {$(
        mod $module {
            use super::*;

            quorun_harness::module_needs!(quorun_harness::$module());

            fn with<F>(test: impl FnOnce(Judge) -> F + Send + 'static)
            where
                F: Future<Output = ()> + Send + 'static,
            {
                with_isolation(Isolation::$isolation, test);
            }

            suite!(with);
            judging!(with);
            pub(super) mod contest {
                contest!(super::with);
            }
            files!(with);

            #[test]
            fn address_sanitizer_accepts_a_correct_program() {
                with(check_address_sanitizer);
            }
        }
    )*};
}

with_each_isolation!(namespaces: Namespaces, landlock: Landlock);
quorun_harness::long_modules!(landlock::contest);

async fn check_address_sanitizer(judge: Judge) {
    let mut task = common::task(common::c(), "int main(void) { return 0; }");
    let compile = task.language.compile.as_mut().unwrap();
    compile.push("-fsanitize=address".to_owned());
    common::assert_prints(&common::run(&judge, task).await, b"");
}
