//! Solutions and problems of the table. Every solution prints the running sums of its input.

use crate::batch::Case;
use crate::solution::{Solution, solution};

const C: Solution = solution!("solutions/sums" "c" "main.c" "//" "gcc -O2 -o main main.c" "./main");
const CPP: Solution = solution!("solutions/sums" "cpp" "main.cpp" "//" "g++ -O2 -std=c++20 -o main main.cpp" "./main");
const PYTHON: Solution = solution!("solutions/sums" "python" "main.py" "#" "" "python3 main.py");
const JAVASCRIPT: Solution =
    solution!("solutions/sums" "javascript" "main.js" "//" "" "node main.js");
const JAVA: Solution =
    solution!("solutions/sums" "java" "Main.java" "//" "javac Main.java" "java Main");

pub(super) const ROWS: &[Row] = &[
    Row::new("c/tiny", C, Problem::Tiny, 6),
    Row::new("python/tiny", PYTHON, Problem::Tiny, 2),
    Row::new("javascript/tiny", JAVASCRIPT, Problem::Tiny, 1),
    Row::new("java/tiny", JAVA, Problem::Tiny, 1),
    Row::new("c/contest", C, Problem::Contest, 4),
    Row::new("cpp/contest", CPP, Problem::Contest, 1),
    Row::new("python/contest", PYTHON, Problem::Contest, 2),
    Row::new("javascript/contest", JAVASCRIPT, Problem::Contest, 1),
    Row::new("java/contest", JAVA, Problem::Contest, 1),
];

/// A solution, and the problem that judges it.
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) solution: Solution,
    pub(super) problem: Problem,
    /// Number of submissions per core in one batch.
    pub(super) per_core: usize,
}

impl Row {
    const fn new(
        name: &'static str,
        solution: Solution,
        problem: Problem,
        per_core: usize,
    ) -> Self {
        Self {
            name,
            solution,
            problem,
            per_core,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Problem {
    /// Shows the fixed cost of a case.
    Tiny,
    /// Shows the cost of moving and comparing data.
    Contest,
}

impl Problem {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Tiny => "tiny",
            Self::Contest => "contest",
        }
    }

    /// Returns the number of lines of each case.
    pub(super) fn case_lines(self) -> Vec<usize> {
        match self {
            Self::Tiny => vec![5; 50],
            Self::Contest => [vec![10; 6], vec![1000; 6], vec![100_000; 4]].concat(),
        }
    }

    /// Generates the cases. Their numbers differ on every call, because the content identifies a
    /// stored file, and a run must remove only its own.
    pub(super) fn generate(self) -> Vec<Case> {
        let numbers = || std::iter::repeat_with(|| fastrand::u64(..1_000_000_000));
        let case = |lines| running_sums(numbers().take(lines));
        self.case_lines().into_iter().map(case).collect()
    }
}

fn running_sums(numbers: impl IntoIterator<Item = u64>) -> Case {
    let mut case = Case::default();
    let mut sum = 0;
    for number in numbers {
        sum += number;
        case.input += &format!("{number}\n");
        case.expected += &format!("{sum}\n");
    }
    case
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn case_expects_running_sums() {
        let case = running_sums([3, 4, 10]);
        assert_eq!(case.input, "3\n4\n10\n");
        assert_eq!(case.expected, "3\n7\n17\n");
    }

    #[test]
    fn runs_generate_different_data() {
        let first_input = || Problem::Tiny.generate().remove(0).input;
        assert_ne!(first_input(), first_input());
    }

    #[test]
    fn rows_are_named_after_their_content() {
        for row in ROWS {
            assert_eq!(
                row.name,
                format!("{}/{}", row.solution.name, row.problem.name())
            );
        }
    }
}
