//! SQL problems: tables in, rows out.
//!
//! They are function tests with one argument for each table, so checkers, model solutions and
//! shared processes need nothing of their own.
//!
//! The harness is `sandbox/harness/sql/query.py`. It gets the tables' definitions in a file, and for
//! each case a list with the rows of each table. Its record is `[[NAME of a column…], [ROW…]]`, or
//! `null` if the program gives no result. The node checks the columns and their types.

mod declaration;
mod rows;
#[cfg(test)]
mod tests;

use std::fmt::Write;

use quorun_model::Language;
use serde_json::json;

use crate::harness::{Harness, harness};
use crate::plan::{Plan, file, words};
use crate::refusal::Refusal;

const HARNESS: Harness = harness!("sql/query.py");
const FUNCTIONS: Harness = harness!("sql/mysql_functions.py");
const SCHEMA: &str = "__quorun__/sql/schema.json";

/// The signature of an SQL problem.
///
/// Invariants:
///
/// - There is a table, and each table and result has a column.
/// - Tables, and the columns of each, differ in more than case.
/// - No name has a control character, so none can end a comment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tables {
    given: Vec<Table>,
    goal: Goal,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Table {
    name: String,
    columns: Vec<Column>,
}

/// The rows that are compared.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Goal {
    /// Those of the last query, which has these columns.
    Query(Vec<Column>),
    /// Those of the table with this index, after the last statement.
    Change(usize),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Column {
    name: String,
    ty: ColumnType,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ColumnType {
    Int,
    Double,
    Bool,
    String,
    Date,
    DateTime,
}

impl ColumnType {
    /// Returns the type in SQLite. A column that is declared as `DATE` would compare as a number
    /// with `'2024'`.
    const fn storage(self) -> &'static str {
        match self {
            Self::Int | Self::Bool => "INTEGER",
            Self::Double => "REAL",
            Self::String | Self::Date | Self::DateTime => "TEXT",
        }
    }

    /// Describes its values, for starters and errors.
    const fn description(self) -> &'static str {
        match self {
            Self::Int => "an integer",
            Self::Double => "a number",
            Self::Bool => "true (1) or false (0)",
            Self::String => "a string",
            Self::Date => "a date such as 2024-01-31",
            Self::DateTime => "a time such as 2024-01-31 23:59:00",
        }
    }
}

impl Tables {
    /// An expected number of one digit can be returned with 17.
    pub(crate) const RECORD_GROWTH: u64 = 16;

    pub(crate) fn names(&self) -> Vec<&str> {
        self.given.iter().map(|table| &*table.name).collect()
    }

    fn result_columns(&self) -> &[Column] {
        match &self.goal {
            Goal::Query(columns) => columns,
            Goal::Change(index) => &self.given[*index].columns,
        }
    }

    pub(crate) fn starter(&self, language: &Language) -> Result<String, Refusal> {
        check_language(language)?;
        let mut starter = String::new();
        for table in &self.given {
            _ = writeln!(starter, "-- Table {}", table.name);
            describe(&table.columns, &mut starter);
            starter.push_str("--\n");
        }

        match &self.goal {
            Goal::Query(columns) => {
                starter.push_str("-- Write an SQLite query that returns these columns:\n");
                describe(columns, &mut starter);
            }
            Goal::Change(index) => {
                let name = &self.given[*index].name;
                _ = writeln!(starter, "-- Write SQLite statements that change {name}.");
            }
        }
        // This is the most common reason why a solution for MySQL gives other rows.
        Ok(starter + "--\n-- In SQLite, 1 / 2 is 0, and 1.0 / 2 is 0.5.\n\n")
    }

    pub(crate) fn install(&self, plan: &mut Plan) -> Result<(), Refusal> {
        check_language(&plan.language)?;
        let tables = self.given.iter().map(|table| {
            let columns = table.columns.iter();
            let columns = columns.map(|column| [&*column.name, column.ty.storage()]);
            json!([table.name, Vec::from_iter(columns)])
        });
        let changed = match self.goal {
            Goal::Query(_) => None,
            Goal::Change(index) => Some(&self.given[index].name),
        };
        let schema = json!({ "tables": Vec::from_iter(tables), "changed": changed });

        let schema = file(SCHEMA, schema.to_string());
        let spec = &mut plan.spec;
        spec.files
            .extend([HARNESS.file(), FUNCTIONS.file(), schema]);
        spec.args.insert(0, spec.entrypoint.clone());
        // SQLite's own shell would let the program run commands, and prints no names without rows.
        plan.language.run = words(&["python3", "-BES", HARNESS.path]);
        Ok(())
    }
}

/// Refuses other languages. That includes the SQL of another database.
fn check_language(language: &Language) -> Result<(), Refusal> {
    let program = language.run.first();
    if program.and_then(|path| path.rsplit('/').next()) == Some("sqlite3") {
        return Ok(());
    }
    let reason = "its tables need the language sqlite".to_owned();
    Err(Refusal::Inexpressible(language.name.clone(), reason))
}

fn describe(columns: &[Column], starter: &mut String) {
    let widths = columns.iter().map(|column| column.name.chars().count());
    let width = widths.max().unwrap_or_default();
    for Column { name, ty } in columns {
        _ = writeln!(starter, "--   {name:width$}  {}", ty.description());
    }
}
