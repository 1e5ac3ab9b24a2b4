//! The families of languages, and the module of each.

use quorun_model::Language;

use crate::families;
use crate::support::Support;

/// Languages that differ only in version, dialect or image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are names of languages")]
pub enum Family {
    Bash,
    C,
    Cpp,
    CSharp,
    Go,
    Java,
    JavaScript,
    Kotlin,
    Perl,
    Php,
    Python,
    Ruby,
    Rust,
    TypeScript,
}

impl Family {
    /// Returns the family of a definition.
    #[must_use]
    pub fn of(language: &Language) -> Option<Self> {
        Self::of_file(&language.source)
    }

    /// Returns the family that has sources with the extension of this name. Headers have none.
    #[must_use]
    pub fn of_file(name: &str) -> Option<Self> {
        let (_, extension) = name.rsplit_once('.')?;
        Some(match extension {
            "sh" => Self::Bash,
            "c" => Self::C,
            "cpp" | "cc" | "cxx" => Self::Cpp,
            "cs" => Self::CSharp,
            "go" => Self::Go,
            "java" => Self::Java,
            "js" | "mjs" | "cjs" => Self::JavaScript,
            "kt" => Self::Kotlin,
            "pl" => Self::Perl,
            "php" => Self::Php,
            "py" => Self::Python,
            "rb" => Self::Ruby,
            "rs" => Self::Rust,
            "ts" => Self::TypeScript,
            _ => return None,
        })
    }

    pub(crate) fn support(self) -> &'static dyn Support {
        match self {
            Self::Bash => &families::bash::Bash,
            Self::C => &families::c::C,
            Self::Cpp => &families::cpp::Cpp,
            Self::CSharp => &families::csharp::CSharp,
            Self::Go => &families::go::Go,
            Self::Java => &families::java::Java,
            Self::JavaScript => &families::javascript::JavaScript,
            Self::Kotlin => &families::kotlin::Kotlin,
            Self::Perl => &families::perl::Perl,
            Self::Php => &families::php::Php,
            Self::Python => &families::python::Python,
            Self::Ruby => &families::ruby::Ruby,
            Self::Rust => &families::rust::Rust,
            Self::TypeScript => &families::typescript::TypeScript,
        }
    }
}
