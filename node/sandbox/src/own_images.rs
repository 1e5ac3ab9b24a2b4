//! Names of Quorun's own images.
//!
//! They begin with `quorun/`, but the project does not own that name in any registry. They are
//! therefore never pulled or looked up: `quorun images` provides them.

/// Version of the images that belong to this program.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns what follows `quorun/` in a name, however the default registry is spelled.
fn own(name: &str) -> Option<&str> {
    let (first, rest) = name.split_once('/')?;
    if first == "quorun" {
        return Some(rest);
    }
    let host = first.split(':').next()?.to_ascii_lowercase();
    let is_default = host == "docker.io"
        || [".docker.io", ".docker.com"]
            .iter()
            .any(|domain| host.ends_with(domain));
    rest.strip_prefix("quorun/").filter(|_| is_default)
}

/// Returns whether an image is one of Quorun's own.
#[must_use]
pub fn is_own(name: &str) -> bool {
    own(name).is_some()
}

/// Returns the name in this version of a sandbox image of an earlier one.
#[must_use]
pub fn successor(name: &str) -> Option<String> {
    let numbers = |version: &str| -> Option<[u64; 3]> {
        let parts = version.split('.').map(|part| part.parse().ok());
        parts.collect::<Option<Vec<_>>>()?.try_into().ok()
    };
    let (repository, tag) = own(name)?.split_once(':')?;
    let is_sandbox = repository == "sandbox" || repository.starts_with("sandbox-");
    let release = VERSION.split('-').next()?;
    (is_sandbox && numbers(tag)? < numbers(release)?)
        .then(|| format!("quorun/{repository}:{VERSION}"))
}

/// Returns the name under which `quorun images` would provide an image, or else the name itself.
#[must_use]
pub fn current(name: &str) -> String {
    successor(name)
        .or_else(|| Some(format!("quorun/{}", own(name)?)))
        .unwrap_or_else(|| name.to_owned())
}

/// Repository of the images with a layer that a node has made. No registry can have its domain.
pub(crate) const LAYERS: &str = "quorun.invalid/layer";
/// Repository of the tags that keep the builds of sessions on the engine. No registry can have its domain.
pub(crate) const HOLDS: &str = "quorun.invalid/kept";

/// Returns whether an image has such a layer, and so files that a client has chosen.
pub fn is_layer(image: &str) -> bool {
    image.starts_with(LAYERS)
}

/// Returns the name of the standard image of this version.
#[must_use]
pub fn standard() -> String {
    format!("quorun/sandbox:{VERSION}")
}

/// Returns whether a name is that of the standard image, in any version.
#[must_use]
pub fn is_standard(name: &str) -> bool {
    own(name).is_some_and(|rest| rest.split([':', '@']).next() == Some("sandbox"))
}

/// Returns the base image of a standard image.
#[must_use]
pub fn base_of(name: &str) -> Option<String> {
    let tag = current(name).strip_prefix("quorun/sandbox:")?.to_owned();
    Some(format!("quorun/base:{tag}"))
}

/// Returns whether an image is a base image.
#[must_use]
pub fn is_base(name: &str) -> bool {
    name.starts_with("quorun/base:")
}

/// Returns the command that provides a missing image.
#[must_use]
pub fn remedy(name: &str) -> String {
    let Some(own) = own(name) else {
        return format!("docker pull {name}");
    };
    let repository = own.split([':', '@']).next().unwrap_or(own);
    match repository.strip_prefix("sandbox-") {
        Some(extra) => format!("quorun images --extra={extra}"),
        None => "quorun images".to_owned(),
    }
}

/// Says that an image is missing, and how to get it.
pub fn missing(name: &str) -> String {
    let remedy = remedy(name);
    format!("the image {name} is not on this node's engine; get it with `{remedy}`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_names_are_recognized_in_every_spelling() {
        for name in [
            "quorun/node",
            "quorun/sandbox@sha256:00",
            "docker.io/quorun/sandbox:1",
            "index.docker.io/quorun/sandbox:1",
            "Registry-1.Docker.IO:443/quorun/sandbox:1",
            "registry.hub.docker.com/quorun/sandbox:1",
        ] {
            assert!(is_own(name), "{name}");
            assert_eq!(remedy(name), "quorun images");
        }
        for name in ["quorun", "quorun-x/a", "a/quorun/b", "ghcr.io/quorun/a"] {
            assert_eq!(remedy(name), format!("docker pull {name}"));
        }
        let extra = remedy("quorun/sandbox-jvm:0.1.0");
        assert_eq!(extra, "quorun images --extra=jvm");
    }

    #[test]
    fn only_sandbox_images_of_earlier_versions_have_successors() {
        assert_eq!(successor("quorun/sandbox:0.1.0"), Some(standard()));
        assert_eq!(
            successor("docker.io/quorun/sandbox-jvm:0.1.0"),
            Some(format!("quorun/sandbox-jvm:{VERSION}"))
        );
        for name in [
            &standard(),
            "quorun/sandbox:999.0.0",
            "quorun/sandbox:none",
            "quorun/sandbox:0",
            "quorun/node:0.1.0",
            "mine/sandbox:0.1.0",
        ] {
            assert_eq!(successor(name), None, "{name}");
        }
    }

    #[test]
    fn only_standard_images_have_a_base() {
        assert_eq!(base_of("quorun/sandbox:x").unwrap(), "quorun/base:x");
        assert_eq!(base_of("quorun/sandbox:0.1.0"), base_of(&standard()));
        assert_eq!(base_of("quorun/sandbox-jvm:0.1.0"), None);
    }

    #[test]
    fn language_files_name_this_version() {
        let standard = include_str!("../../../sandbox/image/languages.toml");
        let extra = include_str!("../../../sandbox/extra/languages.toml");
        let lines = standard.lines().chain(extra.lines());
        for line in lines.filter(|line| line.starts_with("image = ")) {
            assert!(line.ends_with(&format!(":{VERSION}\"")), "{line}");
        }
    }
}
