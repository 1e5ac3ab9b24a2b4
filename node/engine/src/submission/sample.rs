//! Rules with low limits, for the tests of all code that builds submissions.

use std::sync::LazyLock;
use std::time::Duration;

use quorun_ledger::QueueBound;
use quorun_model::Limits;

use super::rules::{NamedProblems, Rules};
use crate::languages::registry::LanguageRegistry;
use crate::limits::Ceilings;
use crate::network;

/// Low limits, which generated requests can reach.
pub const CEILINGS: Ceilings = Ceilings {
    source_bytes: 1000,
    stdin_bytes: 200,
    tests_bytes: 300,
    limits: Limits {
        cpu_ms: 20_000,
        wall_ms: 60_000,
        memory_kb: 2 << 20,
        processes: 512,
        output_kb: 4096,
        open_files: 4096,
        file_kb: Some(1 << 20),
        stack_kb: 1 << 20,
    },
    queue: QueueBound { jobs: 1, bytes: 1 },
};

/// Hosts that jobs may reach.
pub static HOSTS: LazyLock<network::Rules> = LazyLock::new(|| network::Rules {
    allow: vec!["*.host.example".parse().expect("hosts")],
    ..network::Rules::default()
});

/// Returns validation rules with low limits.
#[must_use]
pub fn rules() -> Rules<'static> {
    static CATALOGUE: LazyLock<LanguageRegistry> = LazyLock::new(|| {
        LanguageRegistry::new(crate::languages::load(None, &CEILINGS.limits).expect("languages"))
    });
    Rules {
        languages: CATALOGUE.current(),
        ceilings: &CEILINGS,
        retention: Duration::from_secs(60),
        private_callbacks: false,
        hosts: &HOSTS,
        problems: NamedProblems::new(),
    }
}
