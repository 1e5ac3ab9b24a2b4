//! The benchmark's figures as Markdown. All means are geometric.

use std::slice;

use crate::batch::timing::Cost;
use crate::report::rounds::geometric_mean;

pub(super) struct Row {
    pub(super) language: &'static str,
    /// Costs by round and column.
    pub(super) rounds: Vec<Vec<Cost>>,
}

/// Returns a table that compares the first column with each of the others.
pub(super) fn markdown(columns: &[&str], rows: &[Row]) -> String {
    let mut text = format!("| ms | {} |", columns[0]);
    for column in &columns[1..] {
        text += &format!(" {column} | wall ratio | CPU ratio |");
    }
    text += &format!("\n| --- |{}\n", " --: |".repeat(3 * columns.len() - 2));
    for row in rows {
        text += &line(row.language, slice::from_ref(row), columns.len());
    }
    text += &line("geometric mean", rows, columns.len());

    let costs = rows.iter().flat_map(|row| &row.rounds).flatten();
    let disturbed = costs.filter(|cost| !cost.settled).count();
    if disturbed > 0 {
        text += &format!("\nUnreliable: the host stayed busy after {disturbed} of the batches.\n");
    }
    text
}

fn line(name: &str, rows: &[Row], columns: usize) -> String {
    let rounds = Vec::from_iter(rows.iter().flat_map(|row| &row.rounds));
    let ms =
        |column: usize| 1000.0 * geometric_mean(rounds.iter().map(|costs| costs[column].wall_s));
    let cpu = |column: usize| geometric_mean(rounds.iter().map(|costs| costs[column].cpu_s));

    let mut line = format!("| {name} | {:.0} |", ms(0));
    for column in 1..columns {
        let wall_ratio = ms(0) / ms(column);
        let cpu_ratio = cpu(0) / cpu(column);
        line += &format!(" {:.0} | {wall_ratio:.2} | {cpu_ratio:.2} |", ms(column));
    }
    line + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ratios_compare_the_first_column_with_another() {
        let row = |language, seconds: [(f64, f64); 2]| {
            let cost = |(wall_s, cpu_s)| Cost {
                wall_s,
                cpu_s,
                settled: true,
            };
            Row {
                language,
                rounds: vec![seconds.map(cost).to_vec()],
            }
        };
        let rows = [
            row("a", [(0.1, 0.9), (0.4, 0.1)]),
            row("b", [(0.4, 0.5), (0.4, 0.5)]),
        ];
        let expected = "\
| ms | one | other | wall ratio | CPU ratio |
| --- | --: | --: | --: | --: |
| a | 100 | 400 | 0.25 | 9.00 |
| b | 400 | 400 | 1.00 | 1.00 |
| geometric mean | 200 | 400 | 0.50 | 3.00 |
";
        assert_eq!(markdown(&["one", "other"], &rows), expected);
    }
}
