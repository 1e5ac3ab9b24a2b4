//! Starters: the code with which a learner begins a problem that has a signature.

use quorun_api::signature::Starters;
use quorun_languages::Interface;

use super::error::Invalid;
use super::rules::Rules;

impl Rules<'_> {
    /// Returns the starters for those of `languages` that the cluster offers, or for all if it is
    /// empty. The signature is JSON.
    ///
    /// # Errors
    /// Returns the first mistake in the signature.
    pub fn starters(
        &self,
        signature: &str,
        result_argument: Option<usize>,
        languages: &[String],
    ) -> Result<Starters, Invalid> {
        let interface = Interface::parse(signature, result_argument)?;
        let mut all = Starters::default();
        for known in self.languages.all() {
            let name = &known.language.name;
            if known.disabled || !(languages.is_empty() || languages.contains(name)) {
                continue;
            }
            match interface.starter(&known.language) {
                Ok(source) => all.starters.insert(name.clone(), source),
                Err(refusal) => all.unavailable.insert(name.clone(), refusal.to_string()),
            };
        }
        Ok(all)
    }
}
