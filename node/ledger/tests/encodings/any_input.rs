//! Decodes damaged records, and compares the codec with `rmp-serde`, which released versions use.

use std::fmt::Debug;

use quorun_ledger::{Batch, Command, Counters, Reply};
use quorun_model::Job;
use quorun_model::codec::{VERSION, decode, encode, encoded_len};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// Returns the value of a record's body, after asserting that `rmp-serde` reads the same.
fn decode_with_both<T: DeserializeOwned + Debug>(body: &[u8]) -> Option<T> {
    let value: T = decode(&[&[VERSION], body].concat()).ok()?;
    let reference: T = rmp_serde::from_slice(body).unwrap();
    // As text, because NaN differs from itself.
    assert_eq!(format!("{value:?}"), format!("{reference:?}"));
    Some(value)
}

/// Asserts that `rmp-serde` writes the same body for a value.
fn encode_with_both(value: &impl Serialize) {
    let record = encode(value);
    assert_eq!(encoded_len(value), record.len() as u64);
    assert_eq!(record[1..], rmp_serde::to_vec_named(value).unwrap());
}

/// Returns the bodies of the records in the golden file.
fn golden_bodies() -> Vec<Vec<u8>> {
    let blocks = include_str!("../golden/written.txt").split("\n\n");
    let samples = blocks.filter_map(|block| block.split_once("encode ")?.1.split_once("---\n"));
    let bodies = samples.map(|(_, hex)| {
        let hex = hex.replace('\n', "");
        let starts = (2..hex.len()).step_by(2);
        starts
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
            .collect()
    });
    bodies.collect()
}

#[test]
fn decoder_survives_any_input() {
    let inputs = quorun_fuzz::Inputs {
        examples: golden_bodies(),
        words: &["Submit", "commands", "spec", "solution"],
        cases: 10_000,
    };
    inputs.check(|body| {
        decode_with_both::<Batch>(body);
        if let Some(command) = decode_with_both::<Command>(body) {
            encode_with_both(&command);
        }
        decode_with_both::<Reply>(body);
        decode_with_both::<Job>(body);
        decode_with_both::<Counters>(body);
        decode_with_both::<IgnoredAny>(body).is_some()
    });
}
