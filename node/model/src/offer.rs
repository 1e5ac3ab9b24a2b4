//! A node's offer to the cluster, and its stored form.
//!
//! A node's record in the ledger has one set of strings for this, which released versions know as
//! its languages. All else in it is a *mark*: a string with a colon, which no job needs and which older
//! nodes therefore ignore. Only this module reads and writes marks.

use std::collections::BTreeSet;

use crate::capabilities::{Capabilities, Capability};

/// Mark of a node that has only the capabilities that further marks name. Without it, a node has all.
/// A label would come too late: a new cluster records labels only after it has raised its rules.
const LIMITED: &str = "executor:native";
/// Mark that stands for [`OF_NAMESPACES`].
const NAMESPACES: &str = "isolation:namespaces";
const OF_NAMESPACES: Capabilities = Capabilities::NONE
    .with(Capability::Loopback)
    .with(Capability::Terminals);
/// Mark of a node that has all capabilities but links. Released nodes would take [`LIMITED`] for a
/// native one.
const WITHOUT_LINKS: &str = "without:links";

/// Prefixes of the marks with a value.
const HAS: &str = "has";
const COMING: &str = "coming";
const BASE: &str = "base";
const LACKS: &str = "lacks";

/// The work that a node can run. Languages are named as [`needed`](crate::language::needed) returns them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeOffer {
    /// Capabilities of its sandboxes.
    pub capabilities: Capabilities,
    /// Languages whose jobs it takes.
    pub languages: BTreeSet<String>,
    /// Those of them that it runs in the base image.
    pub in_base_image: BTreeSet<String>,
    /// Languages whose image is on its way to it.
    pub coming: BTreeSet<String>,
    /// Features that it has withdrawn.
    pub withdrawn: BTreeSet<WithdrawnFeature>,
}

/// A feature of a language whose trial has failed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WithdrawnFeature {
    /// The language.
    pub language: String,
    /// Name of the feature.
    pub feature: String,
}

impl NodeOffer {
    /// Returns whether the node takes the jobs of a language, now or when its image has arrived.
    #[must_use]
    pub fn will_run(&self, language: &str) -> bool {
        self.languages.contains(language) || self.coming.contains(language)
    }

    /// Returns whether the node has withdrawn a feature of a language.
    #[must_use]
    pub fn has_withdrawn(&self, language: &str, feature: &str) -> bool {
        let mut all = self.withdrawn.iter();
        all.any(|withdrawn| withdrawn.language == language && withdrawn.feature == feature)
    }

    /// Returns the stored form.
    #[must_use]
    pub fn encode(&self) -> BTreeSet<String> {
        let mut stored = self.languages.clone();
        stored.extend(encode_capabilities(self.capabilities));

        for language in &self.in_base_image {
            stored.insert(format!("{BASE}:{language}"));
        }
        for language in &self.coming {
            stored.insert(format!("{COMING}:{language}"));
        }
        for WithdrawnFeature { language, feature } in &self.withdrawn {
            stored.insert(format!("{LACKS}:{feature}:{language}"));
        }
        stored
    }

    /// Reads the stored form. Marks of later versions are ignored.
    #[must_use]
    pub fn decode(stored: &BTreeSet<String>) -> Self {
        let mut offer = Self {
            capabilities: Self::decode_capabilities(stored),
            ..Self::default()
        };
        for entry in stored {
            match entry.split_once(':') {
                None => {
                    offer.languages.insert(entry.clone());
                }
                Some((BASE, language)) => {
                    offer.in_base_image.insert(language.to_owned());
                }
                Some((COMING, language)) => {
                    offer.coming.insert(language.to_owned());
                }
                Some((LACKS, rest)) => {
                    if let Some((feature, language)) = rest.split_once(':') {
                        offer.withdrawn.insert(WithdrawnFeature {
                            language: language.to_owned(),
                            feature: feature.to_owned(),
                        });
                    }
                }
                Some(_) => {}
            }
        }
        offer
    }

    /// Reads only the capabilities of the stored form.
    #[must_use]
    pub fn decode_capabilities(stored: &BTreeSet<String>) -> Capabilities {
        if stored.contains(WITHOUT_LINKS) {
            return Capabilities::WITHOUT_LINKS;
        }
        if !stored.contains(LIMITED) {
            return Capabilities::ALL;
        }

        let mut capabilities = Capabilities::NONE;
        if stored.contains(NAMESPACES) {
            capabilities = OF_NAMESPACES;
        }
        for capability in Capability::ALL {
            if stored.contains(&mark_of(capability)) {
                capabilities = capabilities.with(capability);
            }
        }
        capabilities
    }
}

fn encode_capabilities(mut capabilities: Capabilities) -> Vec<String> {
    if capabilities == Capabilities::ALL {
        return Vec::new();
    }
    if capabilities == Capabilities::WITHOUT_LINKS {
        return vec![WITHOUT_LINKS.to_owned()];
    }

    let mut marks = vec![LIMITED.to_owned()];
    if OF_NAMESPACES.without(capabilities) == Capabilities::NONE {
        marks.push(NAMESPACES.to_owned());
        capabilities = capabilities.without(OF_NAMESPACES);
    }
    marks.extend(capabilities.iter().map(mark_of));
    marks
}

fn mark_of(capability: Capability) -> String {
    format!("{HAS}:{}", capability.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(entries: &[&str]) -> BTreeSet<String> {
        entries.iter().map(|entry| (*entry).to_owned()).collect()
    }

    #[test]
    fn stored_form_is_that_of_released_nodes() {
        let docker = NodeOffer {
            capabilities: Capabilities::ALL,
            languages: set(&["python", "zig@3"]),
            in_base_image: set(&["python"]),
            coming: set(&["c"]),
            withdrawn: BTreeSet::from([WithdrawnFeature {
                language: "zig@3".to_owned(),
                feature: "functions".to_owned(),
            }]),
        };
        let native = |capabilities| NodeOffer {
            capabilities,
            ..NodeOffer::default()
        };

        for (offer, stored) in [
            (
                docker,
                set(&[
                    "python",
                    "zig@3",
                    "base:python",
                    "coming:c",
                    "lacks:functions:zig@3",
                ]),
            ),
            (native(Capabilities::WITHOUT_LINKS), set(&["without:links"])),
            (native(Capabilities::NONE), set(&["executor:native"])),
            (
                native(OF_NAMESPACES),
                set(&["executor:native", "isolation:namespaces"]),
            ),
        ] {
            assert_eq!(offer.encode(), stored);
            assert_eq!(NodeOffer::decode(&stored), offer);
        }
    }

    #[test]
    fn every_set_of_capabilities_is_read_as_written() {
        let mut sets = vec![Capabilities::NONE];
        for capability in Capability::ALL {
            sets.extend(sets.clone().into_iter().map(|set| set.with(capability)));
        }

        for capabilities in sets {
            let offer = NodeOffer {
                capabilities,
                ..NodeOffer::default()
            };
            assert_eq!(NodeOffer::decode(&offer.encode()), offer, "{capabilities}");
        }
    }
}
