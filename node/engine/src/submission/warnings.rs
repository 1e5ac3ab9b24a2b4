//! Fields of a valid problem that will have no effect, or less than they ask for.
//!
//! They are not refused, because one problem can serve clusters with other languages and ceilings.

use quorun_api::problems::DEFAULT_INCLUDED;
use quorun_ledger::Manifest;

use super::draft::ProblemDraft;
use super::problem::has_further_time_limits;
use super::rules::Rules;
use crate::wording::quoted;

impl Rules<'_> {
    /// Returns warnings about the names of languages in a draft.
    pub(super) fn warn_of_languages(&self, draft: &ProblemDraft) -> Vec<String> {
        let permitted = Vec::from_iter(draft.languages.iter().map(|name| self.language_name(name)));
        let included = draft
            .included
            .keys()
            .filter(|name| *name != DEFAULT_INCLUDED);
        let fields = [
            ("languages", Vec::from_iter(&draft.languages)),
            ("time_factors", draft.time_factors.keys().collect()),
            (
                "compile_args",
                draft.compile_args_by_language.keys().collect(),
            ),
            ("included", included.collect()),
        ];

        let mut warnings = Vec::new();
        for (field, names) in fields {
            for name in names {
                let language = self.language_name(name);
                let fault = if self.languages.find(name).is_none() {
                    "has no effect until the cluster has that language"
                } else if !permitted.is_empty() && !permitted.contains(&language) {
                    "has no effect, because it is not in languages"
                } else {
                    continue;
                };
                warnings.push(format!("{field}: {} {fault}", quoted(name)));
            }
        }
        warnings
    }

    /// Returns warnings about the other settings of a problem that has its expected values.
    pub(super) fn warn_of_settings(&self, manifest: &Manifest) -> Vec<String> {
        let judging = &manifest.judging;
        let has_statement = manifest.statement.is_some();
        let has_command = judging
            .checker
            .unit_tests()
            .is_some_and(|tests| !tests.command.is_empty());

        let mut warnings = Vec::new();
        for (is_idle, field, condition) in [
            (
                !has_statement && manifest.statement_format.is_some(),
                "statement_format",
                "without a statement",
            ),
            (
                !has_statement && !manifest.pictures.is_empty(),
                "pictures",
                "without a statement",
            ),
            (
                judging.grader.is_some() && judging.tests.iter().any(|case| case.weight != 1),
                "weight",
                "with a grader",
            ),
            (
                has_command
                    && !(judging.compile_args.is_empty() && manifest.compile_args.is_empty()),
                "compile_args",
                "with unit_tests.command",
            ),
        ] {
            if is_idle {
                warnings.push(format!("{field} has no effect {condition}"));
            }
        }

        if judging.reveals_failure && (!judging.groups.is_empty() || judging.grader.is_some()) {
            warnings.push("feedback: the cases behind the first failure earn no points".to_owned());
        }
        if judging.reveals_failure
            && judging
                .tests
                .iter()
                .any(|case| !case.args.is_empty() || !case.files.is_empty())
        {
            warnings.push("feedback does not show the args and files of a case".to_owned());
        }

        if has_further_time_limits(manifest) && manifest.limits.case_ceilings_ms.is_none() {
            let warning = "time_factors apply only to the problem's own limits, because its cases would take too long";
            warnings.push(warning.to_owned());
            return warnings;
        }
        for name in manifest.limits.time_factors.keys() {
            if let Ok(language) = self.language(name)
                && let Some(limits) = self.limits_by_problem(name, manifest)
                && limits.cpu_ms
                    < manifest
                        .limits
                        .scale(self.unscaled_cpu_ms(manifest, language), name)
            {
                warnings.push(format!(
                    "time_factors: {} gets only {} ms of CPU time, the most that the cluster permits",
                    quoted(name),
                    limits.cpu_ms
                ));
            }
        }
        warnings
    }
}
