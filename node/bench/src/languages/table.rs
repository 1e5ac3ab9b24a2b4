//! The benchmark's times as a table.
//!
//! All means are geometric. So the ratio of two columns is also the mean of the ratios within the
//! rounds, on which the host's changing speed has least effect.

use super::CASES;
use crate::report::rounds::geometric_mean;

/// Milliseconds by round and column. The first column is compared with the others.
pub(super) type Rounds = Vec<Vec<f64>>;

/// Measured times of all solutions.
#[derive(Default)]
pub(super) struct Table {
    /// Names of solutions, with their times for each number of test cases.
    pub(super) rows: Vec<(&'static str, [Rounds; CASES.len()])>,
    /// Times of a job among other languages, and among its own.
    pub(super) mix: Rounds,
}

impl Table {
    pub(super) fn markdown(&self, has_isolate: bool) -> String {
        let references = &["plain", "isolate"][..=usize::from(has_isolate)];
        let columns = 1..=references.len();
        let names = references.join(" | ratio | ");
        let mut text = format!(
            "| solution | 1 case, ms | {names} | ratio | 20 cases, ms | {names} | ratio |\n{}|\n",
            "| --- ".repeat(3 + 4 * references.len())
        );
        for (name, figures) in &self.rows {
            text += &format!("| {name} |");
            for rounds in figures {
                text += &format!(" {:.1} |", time(rounds, 0));
                for column in columns.clone() {
                    let reference = time(rounds, column);
                    text += &format!(" {reference:.1} | {:.2} |", ratio(rounds, column));
                }
            }
            text += "\n";
        }
        text += "| geometric mean |";
        for cases in 0..CASES.len() {
            text += " |";
            for column in columns.clone() {
                let figures = self.rows.iter().map(|(_, figures)| &figures[cases]);
                let ratios = figures.map(|rounds| ratio(rounds, column));
                text += &format!(" | {:.2} |", geometric_mean(ratios));
            }
        }
        text += "\n";
        if !self.mix.is_empty() {
            text += &format!(
                "\nPython, Ruby, Perl and PHP take {:.1} ms for a job in turns, and {:.1} ms each alone: {:.2}\n",
                time(&self.mix, 0),
                time(&self.mix, 1),
                ratio(&self.mix, 1)
            );
        }
        text
    }
}

fn time(rounds: &Rounds, column: usize) -> f64 {
    geometric_mean(rounds.iter().map(|round| round[column]))
}

fn ratio(rounds: &Rounds, column: usize) -> f64 {
    time(rounds, 0) / time(rounds, column)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_follow_from_the_columns() {
        // The host is four times slower in the second round.
        let rounds = |times: [f64; 3]| vec![times.to_vec(), times.map(|ms| 4.0 * ms).to_vec()];
        let table = Table {
            rows: vec![
                ("a", [rounds([1.0, 4.0, 5.0]), rounds([9.0, 1.0, 3.0])]),
                ("b", [rounds([5.0, 5.0, 6.25]), rounds([2.0, 2.0, 6.0])]),
            ],
            mix: Rounds::new(),
        };
        let expected = "\
| solution | 1 case, ms | plain | ratio | isolate | ratio | 20 cases, ms | plain | ratio | isolate | ratio |
| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |
| a | 2.0 | 8.0 | 0.25 | 10.0 | 0.20 | 18.0 | 2.0 | 9.00 | 6.0 | 3.00 |
| b | 10.0 | 10.0 | 1.00 | 12.5 | 0.80 | 4.0 | 4.0 | 1.00 | 12.0 | 0.33 |
| geometric mean | | | 0.50 | | 0.40 | | | 3.00 | | 1.00 |
";
        assert_eq!(table.markdown(true), expected);
    }
}
