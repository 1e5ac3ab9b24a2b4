//! One module for each family of languages.

pub(crate) mod bash;
pub(crate) mod c;
pub(crate) mod cpp;
pub(crate) mod csharp;
pub(crate) mod go;
pub(crate) mod java;
pub(crate) mod javascript;
pub(crate) mod kotlin;
mod lua;
mod native;
pub(crate) mod perl;
pub(crate) mod php;
pub(crate) mod python;
mod r;
mod reflection;
pub(crate) mod ruby;
pub(crate) mod rust;
pub(crate) mod typescript;

use crate::runtime::Runtime;

/// All runtimes. They are recognized by their output and not by the job's family, because other
/// languages use them too, as Kotlin does Java's.
pub(crate) static RUNTIMES: [Runtime; 12] = [
    bash::RUNTIME,
    cpp::RUNTIME,
    go::RUNTIME,
    java::RUNTIME,
    javascript::RUNTIME,
    lua::RUNTIME,
    perl::RUNTIME,
    php::RUNTIME,
    python::RUNTIME,
    r::RUNTIME,
    ruby::RUNTIME,
    rust::RUNTIME,
];
