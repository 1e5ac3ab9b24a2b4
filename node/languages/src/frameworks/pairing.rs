//! Finds the expected tests among those that a run has reported.
//!
//! Most names are equal. Others contain an address, a time or a parameter that differs between runs,
//! so the tests that are left are paired in their order by the rest of their names. Each reported
//! test stands for one expected test at most.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use quorun_text::pattern::fixed;

/// A test that a run should report.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    /// Its name in an earlier run.
    pub name: &'a str,
    /// Constant beginning of that name, if the rest is known to vary.
    pub prefix: Option<&'a str>,
}

/// A test that a run has reported.
#[derive(Clone, Copy)]
pub struct Found<'a> {
    /// Its name.
    pub name: &'a str,
    /// True if it has neither passed nor been left out.
    pub has_failed: bool,
}

/// Returns the index of the reported test for each expected one.
#[must_use]
pub fn pair(wanted: &[Wanted<'_>], found: &[Found<'_>]) -> Vec<Option<usize>> {
    let wanted_names = Vec::from_iter(wanted.iter().map(|test| test.name));
    let found_names = Vec::from_iter(found.iter().map(|test| test.name));
    let mut pairs = pair_names(&wanted_names, &found_names, true);
    let mut surplus = unpaired(&pairs, found.len());
    if surplus.is_empty() {
        return pairs;
    }

    // A longer prefix fits fewer names, and so chooses first.
    let mut open = Vec::from_iter((0..wanted.len()).filter(|n| pairs[*n].is_none()));
    open.sort_by_key(|n| Reverse(wanted[*n].prefix.map(str::len)));
    for n in open {
        if let Some(prefix) = wanted[n].prefix {
            let at = surplus
                .iter()
                .position(|m| found[*m].name.starts_with(prefix));
            pairs[n] = at.map(|at| surplus.remove(at));
        }
    }

    // Of namesakes the failed one counts, because the other can be the submission's own.
    let shapes = shapes(&found_names);
    for failed in surplus.into_iter().filter(|m| found[*m].has_failed) {
        let mut paired = pairs.iter_mut().flatten();
        if let Some(passed) =
            paired.find(|m| !found[**m].has_failed && shapes[**m] == shapes[failed])
        {
            *passed = failed;
        }
    }
    pairs
}

/// Returns the index in `second` for each name of `first`. Unless they `may_vary`, they are equal.
#[must_use]
pub fn pair_names(first: &[&str], second: &[&str], may_vary: bool) -> Vec<Option<usize>> {
    let mut pairs = vec![None; first.len()];
    pair_equal(&mut pairs, first, second);
    if may_vary && pairs.contains(&None) {
        pair_equal(&mut pairs, &shapes(first), &shapes(second));
    }
    pairs
}

/// Returns the indices below `count` that no pair has.
#[must_use]
pub fn unpaired(pairs: &[Option<usize>], count: usize) -> Vec<usize> {
    let mut is_free = vec![true; count];
    for index in pairs.iter().flatten() {
        is_free[*index] = false;
    }
    Vec::from_iter((0..count).filter(|index| is_free[*index]))
}

/// Compares two runs of the same program. Returns a prefix for each name of the first that cannot be
/// found otherwise, or nothing if the numbers of their tests differ.
#[must_use]
pub fn varying_names(first: &[&str], second: &[&str]) -> Option<Vec<Option<String>>> {
    if first.len() != second.len() {
        return None;
    }
    let pairs = pair_names(first, second, true);
    let mut others = unpaired(&pairs, second.len()).into_iter();
    let prefixes = first.iter().zip(pairs).map(|(name, pair)| match pair {
        Some(_) => None,
        None => Some(common_prefix(name, second[others.next()?]).to_owned()),
    });
    Some(prefixes.collect())
}

/// Returns the whole words with which two names begin alike.
fn common_prefix<'a>(first: &'a str, second: &str) -> &'a str {
    let equal = first
        .bytes()
        .zip(second.bytes())
        .take_while(|(a, b)| a == b);
    first[..first.floor_char_boundary(equal.count())].trim_end_matches(char::is_alphanumeric)
}

fn pair_equal<K: Ord>(pairs: &mut [Option<usize>], first: &[K], second: &[K]) {
    let mut free = BTreeMap::<&K, VecDeque<usize>>::new();
    for index in unpaired(pairs, second.len()) {
        free.entry(&second[index]).or_default().push_back(index);
    }
    for (pair, key) in pairs.iter_mut().zip(first) {
        if pair.is_none() {
            *pair = free.get_mut(key).and_then(VecDeque::pop_front);
        }
    }
}

/// Returns the names without parameters in brackets, numbers, addresses, and the mark of a repetition.
fn shapes(names: &[&str]) -> Vec<String> {
    let repetition = fixed(r" \(\d+\)$");
    let value = fixed(r"\b\[.*\]|@[0-9a-f]+\b|-?\b(?:0x[0-9a-fA-F]+|\d+(?:\.\d+)?)");
    let shape = |name: &&str| {
        value
            .replace_all(&repetition.replace(name, ""), "#")
            .into_owned()
    };
    names.iter().map(shape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_test_is_found_once() {
        // `*` ends a prefix, and `!` marks a failure.
        for (wanted, found, expected) in [
            ("a,b", "b,own,a", "2,0"),
            ("a,a", "a", "0,-"),
            ("a,b", "a,a (2)", "0,-"),
            ("a,a (2)", "a,a", "0,1"),
            ("a", "a,!a (2)", "1"),
            ("1,2", "1,2,!3,!4", "2,3"),
            ("test_1", "test_2", "-"),
            ("f[1],f[2]", "f[2]", "-,0"),
            ("f[xy],g[xy]", "g[ab]", "-,0"),
            ("at 0x7f in 1.5ms,A@1f", "A@c2,at 0xa0 in 12ms", "1,0"),
            ("is *,is not *,has *", "is not x,own,is y", "2,0,-"),
        ] {
            let tests = Vec::from_iter(wanted.split(',').map(|name| Wanted {
                name,
                prefix: name.strip_suffix('*'),
            }));
            let found = Vec::from_iter(found.split(',').map(|name| Found {
                name: name.trim_start_matches('!'),
                has_failed: name.starts_with('!'),
            }));
            let pairs = pair(&tests, &found).into_iter();
            let pairs = pairs.map(|at| at.map_or_else(|| "-".to_owned(), |at| at.to_string()));
            assert_eq!(Vec::from_iter(pairs).join(","), expected, "{wanted}");
        }
    }

    #[test]
    fn prefix_ends_before_the_word_that_varies() {
        assert_eq!(common_prefix("sorts aä", "sorts aö"), "sorts ");
    }
}
