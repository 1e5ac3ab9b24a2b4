//! Numbers of threads for libraries that would start one for each processor of the host.
//!
//! Native programs see all processors. With 64, the imports of NumPy and SciPy alone would use up a
//! job's `processes`.

use std::ffi::OsString;

/// Number of threads that each library gets at most, unless the node's own variable says otherwise.
const MOST_THREADS: usize = 4;

const VARIABLES: [&str; 8] = [
    "GOMAXPROCS",
    "MKL_NUM_THREADS",
    "NUMBA_NUM_THREADS",
    "NUMEXPR_NUM_THREADS",
    "OMP_NUM_THREADS",
    "OPENBLAS_NUM_THREADS",
    "POLARS_MAX_THREADS",
    "RAYON_NUM_THREADS",
];

/// Returns the variables for programs. `of_node` reads one of the node's own.
pub(super) fn variables(
    processors: usize,
    of_node: impl Fn(&str) -> Option<OsString>,
) -> Vec<(String, OsString)> {
    let usual = (processors > MOST_THREADS).then(|| OsString::from(MOST_THREADS.to_string()));
    let values = VARIABLES.iter().filter_map(|name| {
        let value = of_node(name).or_else(|| usual.clone())?;
        Some(((*name).to_owned(), value))
    });
    values.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_host_gets_few_threads() {
        assert_eq!(variables(4, |_| None), []);

        let set = variables(64, |name| (name == "OMP_NUM_THREADS").then(|| "16".into()));
        assert!(set.contains(&("OPENBLAS_NUM_THREADS".to_owned(), "4".into())));
        assert!(set.contains(&("OMP_NUM_THREADS".to_owned(), "16".into())));
    }
}
