//! Jobs in a cluster that still has nodes of version 0.2.0.
//!
//! That version lacks [`JobSpec::plain_flags`], and reads it from the label of the job's API.

use quorun_ledger::{JobSpec, RULES_HEALTH};

const LABELS_OF_PLAIN_FLAGS: [&str; 3] = ["jobe", "judge0", "piston"];

/// Leaves out the field while the log cannot have it.
pub(super) const fn write_flags(spec: &mut JobSpec, rules: u32) {
    if rules < RULES_HEALTH {
        spec.plain_flags = false;
    }
}

/// Restores the field, so that a job runs alike on old and new nodes.
pub(crate) fn read_flags(spec: &mut JobSpec, rules: u32) {
    if rules < RULES_HEALTH {
        let mut labels = spec.labels.iter();
        spec.plain_flags |= labels.any(|label| LABELS_OF_PLAIN_FLAGS.contains(&label.as_str()));
    }
}

#[cfg(test)]
mod tests {
    use quorun_ledger::RULES_RECORDS;

    use super::*;

    #[test]
    fn label_counts_only_beside_older_nodes() {
        let mut spec = JobSpec {
            labels: vec!["judge0".to_owned()],
            plain_flags: true,
            ..JobSpec::default()
        };
        write_flags(&mut spec, RULES_HEALTH);
        assert!(spec.plain_flags);
        write_flags(&mut spec, RULES_RECORDS);
        assert!(spec.needed_rules() <= RULES_RECORDS);

        read_flags(&mut spec, RULES_HEALTH);
        assert!(!spec.plain_flags);
        read_flags(&mut spec, RULES_RECORDS);
        assert!(spec.plain_flags);
    }
}
