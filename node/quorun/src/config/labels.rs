//! Labels of the node.

use anyhow::{Context, ensure};
use quorun_api::cluster::{DOCKER_LABEL, NATIVE_LABEL};
use quorun_model::requirement::parse_label;
use quorun_model::{Executor, Labels};
use quorun_sandbox::backend::Tools;

/// Parses the values of `--label`, and adds the labels of the executor and the container runtime.
pub(super) fn labels(
    given: &[String],
    executor: Executor,
    runtime: Option<&str>,
) -> anyhow::Result<Labels> {
    let mut labels = Labels::new();
    for text in given {
        let (name, value) = parse_label(text.trim()).with_context(|| {
            format!(
                "--label \"{text}\" should be like gpu or memory=64g: name and value have 1 to 63 letters, digits and . _ - /, and begin with a letter or digit"
            )
        })?;
        ensure!(
            labels.insert(name.clone(), value).is_none(),
            "--label {name} is given twice; a label has one value"
        );
    }

    match quorun_sandbox::driver(executor).tools {
        Tools::Images => labels.extend(parse_label(DOCKER_LABEL)),
        Tools::Host => labels.extend(parse_label(NATIVE_LABEL)),
        Tools::StandIn => {}
    }
    if runtime.is_some_and(quorun_sandbox::Options::is_gvisor) {
        labels.entry("gvisor".to_owned()).or_default();
    }
    Ok(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_labels_are_named() {
        let parse = |texts: &[&str]| {
            let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
            labels(&texts, Executor::Process, None)
        };
        let parsed = parse(&["GPU", " memory=64g"]).unwrap();
        let expected = [("gpu", ""), ("memory", "64g")].map(|(n, v)| (n.to_owned(), v.to_owned()));
        assert_eq!(parsed, Labels::from(expected));
        for (texts, words) in [
            (
                &["gpu", "memory>=64g"][..],
                "\"memory>=64g\" should be like",
            ),
            (&["gpu", "gpu=a100"], "--label gpu is given twice"),
            (&[""], "\"\" should be like"),
        ] {
            let error = parse(texts).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
