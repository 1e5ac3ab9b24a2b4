//! Reads the signature of an SQL problem, and establishes the invariants of [`Tables`].

use quorun_text::values::Value;

use super::{Column, ColumnType, Goal, Table, Tables};
use crate::signature::Mismatch;
use crate::signature::conform::items;
use crate::signature::declaration::{MAX_NAME, Object, result_argument_error};

const MAX_COLUMNS: usize = 100;

impl Tables {
    /// Reads a signature, or returns `None` if it is not about tables.
    pub(crate) fn parse(
        json: &str,
        result_argument: Option<usize>,
    ) -> Result<Option<Self>, Mismatch> {
        let Ok(value) = Value::parse(json.as_bytes()) else {
            return Ok(None);
        };
        let object = Object::new(&value, "signature".to_owned())?;
        if object.get("tables").is_none() && object.get("columns").is_none() {
            return Ok(None);
        }
        object.allow(&["tables", "columns"])?;

        let mut given = Vec::new();
        for object in object.named_objects("tables", &["name", "columns"])? {
            given.push(table(&object)?);
        }
        if given.is_empty() {
            return Err(object.error("tables", "should have a table"));
        }
        let goal = goal(&object, given.len(), result_argument)?;
        Ok(Some(Self { given, goal }))
    }
}

fn goal(
    signature: &Object<'_>,
    tables: usize,
    result_argument: Option<usize>,
) -> Result<Goal, Mismatch> {
    match (signature.get("columns"), result_argument) {
        (Some(_), None) => columns(signature).map(Goal::Query),
        (None, Some(index)) if index < tables => Ok(Goal::Change(index)),
        (None, Some(_)) => Err(result_argument_error(
            "should be the index, from 0, of a table",
        )),
        (Some(_), Some(_)) => Err(signature.error(
            "columns",
            "cannot be combined with result_argument: the result has the columns of that table",
        )),
        (None, None) => Err(signature.error(
            "columns",
            "should list the columns of the result, unless result_argument names the table that the program changes",
        )),
    }
}

fn table(object: &Object<'_>) -> Result<Table, Mismatch> {
    let name = object.name("name")?;
    if name.to_ascii_lowercase().starts_with("sqlite_") {
        return Err(object.error("name", "cannot begin with sqlite_, which SQLite reserves"));
    }
    let columns = columns(object)?;
    Ok(Table { name, columns })
}

fn columns(owner: &Object<'_>) -> Result<Vec<Column>, Mismatch> {
    let path = owner.path_of("columns");
    let values = match owner.get("columns") {
        Some(list) => items(list, "a list").map_err(|error| error.within(&path))?,
        None => &[],
    };
    if !(1..=MAX_COLUMNS).contains(&values.len()) {
        return Err(owner.error("columns", &format!("should have 1 to {MAX_COLUMNS} items")));
    }

    let mut columns: Vec<Column> = Vec::new();
    for (index, value) in values.iter().enumerate() {
        let object = Object::new(value, format!("{path}[{index}]"))?;
        let column = column(&object)?;
        let mut earlier = columns.iter();
        if earlier.any(|other| other.name.eq_ignore_ascii_case(&column.name)) {
            return Err(object.error("name", "should differ from the others in more than case"));
        }
        columns.push(column);
    }
    Ok(columns)
}

fn column(object: &Object<'_>) -> Result<Column, Mismatch> {
    object.allow(&["name", "type"])?;
    // Results have names such as "Cancellation Rate".
    let name = object.required_text("name")?.to_owned();
    if !(1..=MAX_NAME).contains(&name.chars().count()) || name.contains(char::is_control) {
        let message = format!("should have 1 to {MAX_NAME} printable characters");
        return Err(object.error("name", &message));
    }

    let ty = match &*object.required_text("type")?.to_ascii_lowercase() {
        "int" | "integer" | "long" | "bigint" => ColumnType::Int,
        "double" | "float" | "real" | "decimal" => ColumnType::Double,
        "bool" | "boolean" => ColumnType::Bool,
        "string" | "text" | "varchar" | "char" | "enum" => ColumnType::String,
        "date" => ColumnType::Date,
        "datetime" | "timestamp" => ColumnType::DateTime,
        _ => {
            let message = "should be int, double, bool, string, date or datetime";
            return Err(object.error("type", message));
        }
    };
    Ok(Column { name, ty })
}
