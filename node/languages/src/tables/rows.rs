//! Checks the rows of cases and results against their columns.

use quorun_text::values::Value;

use super::{Column, ColumnType, Goal, Tables};
use crate::signature::Mismatch;
use crate::signature::conform::{items, list, unexpected};

/// Subject of a message that explains why the result is invalid.
const RESULT: &str = "it";

impl Tables {
    pub(crate) fn input(&self, arguments: &[u8]) -> Result<String, Mismatch> {
        const PATH: &str = "arguments";
        let value = parse(arguments, PATH)?;
        let values = match &value {
            Value::List(values) if values.len() == self.given.len() => values,
            _ => {
                let names = self.names().join(", ");
                let expected = format!("a list with one list of rows for each table ({names})");
                return Err(unexpected(&expected, &value).within(PATH));
            }
        };

        let mut tables = Vec::new();
        for (index, (table, value)) in self.given.iter().zip(values).enumerate() {
            tables.push(rows(&table.columns, value).map_err(|error| error.at(index).within(PATH))?);
        }
        Ok(list(&tables))
    }

    pub(crate) fn expected(&self, returns: &[u8]) -> Result<String, Mismatch> {
        const PATH: &str = "returns";
        rows(self.result_columns(), &parse(returns, PATH)?).map_err(|error| error.within(PATH))
    }

    /// Returns the rows of a record, with the columns in the order of the signature.
    pub(crate) fn result(&self, record: &[u8]) -> Result<String, Mismatch> {
        let record = parse(record, RESULT)?;
        let Ok([Value::List(names), Value::List(found)]) = items(&record, "a list") else {
            let message = match self.goal {
                Goal::Query(_) => "has no query; write a SELECT statement",
                Goal::Change(_) => "changes no table; write an UPDATE, DELETE or INSERT statement",
            };
            return Err(Mismatch::new(message).within("the program"));
        };
        let columns = self.result_columns();
        let positions = positions(columns, names).map_err(|error| error.within(RESULT))?;

        let mut rows = Vec::new();
        for (index, row) in found.iter().enumerate() {
            let place = || format!("row {}", index + 1);
            let values = cells(columns, row).map_err(|error| error.within(&place()))?;
            let mut row = Vec::new();
            for (Column { name, ty }, position) in columns.iter().zip(&positions) {
                let json = cell(*ty, &values[*position]);
                row.push(json.map_err(|error| error.within(&format!("{name} in {}", place())))?);
            }
            rows.push(list(&row));
        }
        Ok(list(&rows))
    }
}

fn parse<'a>(json: &'a [u8], path: &str) -> Result<Value<'a>, Mismatch> {
    Value::parse(json).map_err(|error| Mismatch::new(error).within(path))
}

fn header(columns: &[Column]) -> String {
    Vec::from_iter(columns.iter().map(|column| &*column.name)).join(", ")
}

/// Returns the position of each column among the names that a program has returned.
fn positions(columns: &[Column], names: &[Value<'_>]) -> Result<Vec<usize>, Mismatch> {
    let names = Vec::from_iter(names.iter().map(|name| name.text().unwrap_or_default()));
    let positions = columns.iter().map(|column| {
        let mut names = names.iter();
        names.position(|name| name.eq_ignore_ascii_case(&column.name))
    });
    let advice = match positions.collect() {
        _ if names.len() != columns.len() => "",
        Some(positions) => return Ok(positions),
        None => "; name a column with AS",
    };
    Err(Mismatch::new(format!(
        "should have the columns ({}), not ({:.400}){advice}",
        header(columns),
        names.join(", ")
    )))
}

/// Returns the rows of a case as JSON.
fn rows(columns: &[Column], value: &Value<'_>) -> Result<String, Mismatch> {
    let mut rows = Vec::new();
    for (index, row) in items(value, "a list of rows")?.iter().enumerate() {
        let values = cells(columns, row).map_err(|error| error.at(index))?;
        let mut row = Vec::new();
        for (position, (column, value)) in columns.iter().zip(values).enumerate() {
            row.push(cell(column.ty, value).map_err(|error| error.at(position).at(index))?);
        }
        rows.push(list(&row));
    }
    Ok(list(&rows))
}

fn cells<'a>(columns: &[Column], row: &'a Value<'_>) -> Result<&'a [Value<'a>], Mismatch> {
    match row {
        Value::List(values) if values.len() == columns.len() => Ok(values),
        _ => Err(unexpected(&format!("a row [{}]", header(columns)), row)),
    }
}

fn cell(ty: ColumnType, value: &Value<'_>) -> Result<String, Mismatch> {
    let json = match (ty, value) {
        (_, Value::Constant("null"))
        | (ColumnType::Bool, Value::Constant(_))
        | (ColumnType::String, Value::Text(_)) => Some(value.to_string()),
        (ColumnType::Date, Value::Text(text)) if is_date(text) => Some(value.to_string()),
        (ColumnType::DateTime, Value::Text(text)) if is_date_time(text) => Some(value.to_string()),
        (ColumnType::Int, _) => value.integer().map(|number| number.to_string()),
        (ColumnType::Double, _) => value.float().map(|number| format!("{number:?}")),
        (ColumnType::Bool, _) => match value.integer() {
            Some(bit @ (0 | 1)) => Some((bit == 1).to_string()),
            _ => None,
        },
        _ => None,
    };
    json.ok_or_else(|| unexpected(ty.description(), value))
}

/// SQLite compares dates as text, and its functions return null for other spellings.
fn is_date(text: &str) -> bool {
    let Some([year, month, day]) = numbers(text, '-', [4, 2, 2]) else {
        return false;
    };
    let is_leap = year.is_multiple_of(if year.is_multiple_of(100) { 400 } else { 4 });
    let days = match month {
        2 => 28 + u32::from(is_leap),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    };
    (1..=12).contains(&month) && (1..=days).contains(&day)
}

fn is_date_time(text: &str) -> bool {
    text.split_once(' ').is_some_and(|(date, time)| {
        is_date(date) && matches!(numbers(time, ':', [2; 3]), Some([..24, ..60, ..60]))
    })
}

/// Reads three numbers that have so many digits.
fn numbers(text: &str, separator: char, digits: [usize; 3]) -> Option<[u32; 3]> {
    let mut parts = text.splitn(3, separator);
    let mut numbers = [0; 3];
    for (number, digits) in numbers.iter_mut().zip(digits) {
        let part = parts.next()?;
        if part.len() != digits || part.starts_with('+') {
            return None;
        }
        *number = part.parse().ok()?;
    }
    Some(numbers)
}
