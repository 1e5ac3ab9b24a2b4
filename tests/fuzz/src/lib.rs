//! Property tests of parsers. One function of bytes serves the test suite and the fuzzer.
//!
//! The test suite calls it with mutations of valid examples, the same ones in every run.
//! `tests/scripts/fuzz.sh` lets libFuzzer call it instead, guided by coverage.

#[cfg(feature = "libfuzzer")]
mod libfuzzer;

use std::panic::{AssertUnwindSafe, catch_unwind};

use fastrand::Rng;

/// Inputs of a property test.
pub struct Inputs<'a> {
    /// Inputs that the parser must accept.
    pub examples: Vec<Vec<u8>>,
    /// Pieces of the format that mutations insert.
    pub words: &'a [&'a str],
    /// Number of mutated inputs in the test suite.
    pub cases: u64,
}

impl Inputs<'_> {
    /// Checks a property, which panics if it is violated and returns whether the parser has
    /// accepted the input.
    ///
    /// # Panics
    /// Panics with the input if the property is violated or an example is rejected. Also panics if
    /// all mutations have the same outcome, because they then test little.
    pub fn check(&self, property: impl Fn(&[u8]) -> bool) {
        let accepts = |input: &[u8]| {
            let accepted = catch_unwind(AssertUnwindSafe(|| property(input)));
            accepted.unwrap_or_else(|_| panic!("violated by b\"{}\"", input.escape_ascii()))
        };
        for example in &self.examples {
            assert!(accepts(example), "rejected: {}", example.escape_ascii());
        }
        #[cfg(feature = "libfuzzer")]
        libfuzzer::run_if_asked(self, &property);
        let inputs = (0..self.cases).map(|seed| self.mutated(&mut Rng::with_seed(seed)));
        let accepted = inputs.filter(|input| accepts(input)).count() as u64;
        assert!(
            0 < accepted && accepted < self.cases,
            "{accepted} of {} inputs were accepted",
            self.cases
        );
    }

    /// Returns an example with a few changes.
    fn mutated(&self, random: &mut Rng) -> Vec<u8> {
        let example = |random: &mut Rng| &self.examples[random.usize(..self.examples.len())];
        let mut input = example(random).clone();
        for _ in 0..random.u8(1..=3) {
            let start = random.usize(..=input.len());
            let end = input.len().min(start + random.usize(1..=8));
            let (replaced, new) = match random.u8(..7) {
                0 => (start..end, Vec::new()),
                1 => (start..input.len().min(start + 1), vec![random.u8(..)]),
                // Extreme lengths and counts.
                2 => (start..end, vec![0xff; end - start]),
                3 => (start..end, vec![0; end - start]),
                // Deep nesting and long names.
                4 => (start..end, input[start..end].repeat(1 << random.u8(1..9))),
                5 => {
                    let word = random.choice(self.words).unwrap_or(&"");
                    (start..start, word.as_bytes().to_vec())
                }
                _ => {
                    let other = example(random);
                    let tail = &other[random.usize(..=other.len())..];
                    (start..input.len(), tail.to_vec())
                }
            };
            input.splice(replaced, new);
        }
        input
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inputs() -> Inputs<'static> {
        Inputs {
            examples: vec![b"a valid text".to_vec()],
            words: &["!"],
            cases: 200,
        }
    }

    #[test]
    #[should_panic(expected = "violated by")]
    fn violation_is_found() {
        inputs().check(|input| {
            assert!(!input.contains(&b'!'));
            input.is_ascii()
        });
    }

    #[test]
    #[should_panic(expected = "200 of 200 inputs were accepted")]
    fn parser_must_reject_something() {
        inputs().check(|_| true);
    }
}
