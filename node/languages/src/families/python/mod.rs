//! Python, on CPython or PyPy.

pub mod bytecode;
pub(crate) mod modules;
mod typed;

use quorun_model::{JobSpec, Language};
use quorun_text::pattern::fixed;

use crate::functions::{Functions, Target};
use crate::harness::{Harness, harness};
use crate::plan::{Plan, TooLarge, file, program_word};
use crate::runtime::{End, Interpreter, Runtime};
use crate::support::{Assertions, Support, Typed};

const CALLS: Harness = harness!("call.py");
/// It lies beside [`PROGRAM`], so that Python finds that.
const TYPED_CALLS: Harness = Harness {
    path: "__quorun__/typed_call.py",
    ..harness!("typed/call.py")
};
/// The module that both harnesses for calls import.
const PROGRAM: Harness = harness!("quorun_program.py");
const ASSERTIONS: Harness = harness!("check.py");
/// The module that it imports besides those of [`modules::APART`].
const ASSERTION_CODE: Harness = harness!("check_code.py");
/// Names of the functions and classes of `setup` that any assertion has. The program gets none of them.
const MENTIONED: &str = "__quorun__/mentioned";

const SYNTAX_ERRORS: &[&str] = &["SyntaxError: ", "IndentationError: ", "TabError: "];

/// Modules of `sandbox/extra/data/packages.in` that the standard image lacks.
const DATA_MODULES: &str = "Crypto Levenshtein PyPDF2 astor blake3 cryptography cv2 django dns \
    docx docxtpl faker fiona flask flask_login flask_mail flask_restful flask_sqlalchemy flask_wtf \
    folium gensim geopandas geopy gmpy2 holidays jsonlines jwt keras librosa mechanize natsort nltk \
    openpyxl prettytable psutil pydantic pyfakefs pyquery pytesseract pytest_mock requests_mock rsa \
    seaborn selenium sendgrid shapely skimage sklearn soundfile statsmodels tabulate tensorflow \
    textblob texttable toml werkzeug wikipedia wordcloud wordninja wtforms xlrd xlwt xmltodict";

pub(super) const RUNTIME: Runtime = Runtime {
    out_of_memory: &[(End::Exit(1), "\nMemoryError")],
    is_uncaught: |line| {
        line.text == "Traceback (most recent call last):"
            || SYNTAX_ERRORS
                .iter()
                .any(|error| line.text.starts_with(error))
    },
    interpreter: Some(Interpreter {
        names: &["python", "pypy"],
        messages: SYNTAX_ERRORS,
        check: &["-c", harness!("syntax.py").source],
        checks_all: true,
    }),
};

pub(crate) struct Python;

impl Support for Python {
    fn functions(&self, language: &Language) -> Option<&dyn Functions> {
        program_word(language)?;
        Some(self)
    }

    fn typed(&self, language: &Language) -> Option<&dyn Typed> {
        program_word(language)?;
        Some(self)
    }

    fn assertions(&self, language: &Language) -> Option<Assertions<'_>> {
        program_word(language)?;
        Some(Assertions::Loaded(install_assertions))
    }
}

impl Functions for Python {
    fn install(&self, plan: &mut Plan, _target: &Target<'_>) -> Result<(), TooLarge> {
        // A template forks only for the entrypoint.
        CALLS.replace_entrypoint(&mut plan.spec);
        plan.spec.files.push(PROGRAM.file());
        Ok(())
    }
}

fn install_assertions(plan: &mut Plan) {
    modules::clear_harnesses(plan);
    modules::add_modules(plan);
    let spec = &mut plan.spec;
    ASSERTIONS.replace_entrypoint(spec);
    spec.files.push(ASSERTION_CODE.file());
    spec.files.push(harness!("check_runners.py").file());
    spec.files
        .push(file(MENTIONED, mentioned_definitions(spec)));
    // The tests' process does not count for the program.
    spec.limits.processes = spec.limits.processes.saturating_add(1);
}

fn mentioned_definitions(spec: &JobSpec) -> String {
    let setup = spec.checker.calls().map_or("", |calls| &calls.setup);
    let is_mentioned = |name: &&str| {
        let mut assertions = spec.tests.iter().map(|case| case.stdin.inline());
        // A stored file is not read, and may have any name.
        assertions.any(|code| code.is_none_or(|code| String::from_utf8_lossy(code).contains(name)))
    };

    let definition = fixed(r"(?m)^(?:async def|def|class)\s+(\w+)");
    let names = definition
        .captures_iter(setup)
        .filter_map(|found| found.get(1));
    Vec::from_iter(names.map(|name| name.as_str()).filter(is_mentioned)).join(" ")
}

/// Returns a message that names the image with the module that a program failed to import.
pub(crate) fn image_with_library(stderr: &str) -> Option<String> {
    let (_, rest) = stderr.rsplit_once("ModuleNotFoundError: No module named '")?;
    let (name, _) = rest.split_once('\'')?;
    let module = DATA_MODULES.split(' ').find(|known| *known == name)?;
    Some(format!(
        "{module} is in the language python-data, of the extra image `data`, which needs Docker"
    ))
}
