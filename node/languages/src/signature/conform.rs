//! Checks a value against its type, and writes it in the one form that harnesses read.

use std::fmt::Write;

use quorun_text::values::Value;

use super::{Mismatch, NodeKind, Type};

/// Maximum number of characters of a value that an error quotes.
const MAX_QUOTE: usize = 40;

/// Converts what stands in the place of a node.
pub(super) type Nodes<'a> = dyn FnMut(NodeKind, &Value<'_>) -> Result<String, Mismatch> + 'a;

/// Returns the error for a value that is not what is `expected`.
pub(crate) fn unexpected(expected: &str, value: &Value<'_>) -> Mismatch {
    let mut quote = value.to_string();
    if let Some((end, _)) = quote.char_indices().nth(MAX_QUOTE) {
        quote.replace_range(end.., "…");
    }
    Mismatch::new(format!("should be {expected}, not {quote}"))
}

/// Returns the items of a list. `expected` describes it for the error.
pub(crate) fn items<'a>(value: &'a Value<'_>, expected: &str) -> Result<&'a [Value<'a>], Mismatch> {
    match value {
        Value::List(items) => Ok(items),
        _ => Err(unexpected(expected, value)),
    }
}

pub(super) fn int(value: &Value<'_>) -> Result<i32, Mismatch> {
    let number = value.integer().and_then(|long| long.try_into().ok());
    number.ok_or_else(|| wrong_type(&Type::Int, value))
}

/// Returns a list of items that are JSON already.
pub(crate) fn list(items: &[String]) -> String {
    format!("[{}]", items.join(","))
}

/// Returns a value of this type as JSON.
pub(super) fn conform(
    ty: &Type,
    value: &Value<'_>,
    nodes: &mut Nodes<'_>,
) -> Result<String, Mismatch> {
    let mut json = String::new();
    append(ty, value, nodes, &mut json)?;
    Ok(json)
}

fn append(
    ty: &Type,
    value: &Value<'_>,
    nodes: &mut Nodes<'_>,
    json: &mut String,
) -> Result<(), Mismatch> {
    let wrong = || wrong_type(ty, value);
    match (ty, value) {
        (Type::Int, _) => _ = write!(json, "{}", int(value)?),
        (Type::Long, _) => _ = write!(json, "{}", value.integer().ok_or_else(wrong)?),
        (Type::Double, _) => _ = write!(json, "{:?}", value.float().ok_or_else(wrong)?),
        (Type::Char, Value::Text(text)) if text.len() != 1 => return Err(wrong()),
        (Type::Char | Type::String, Value::Text(_))
        | (Type::Bool, Value::Constant("true" | "false"))
        | (Type::Optional(_), Value::Constant("null")) => _ = write!(json, "{value}"),
        (Type::Optional(inner), _) => append(inner, value, nodes, json)?,
        (Type::Node(kind), _) => json.push_str(&nodes(*kind, value)?),
        (Type::Array(inner) | Type::List(inner), Value::List(items)) => {
            json.push('[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    json.push(',');
                }
                append(inner, item, nodes, json).map_err(|error| error.at(index))?;
            }
            json.push(']');
        }
        (Type::Map(key_type, inner), Value::Map(entries)) => {
            json.push('{');
            for (index, (key, item)) in entries.iter().enumerate() {
                check_key(key_type, key)?;
                if index > 0 {
                    // The entries are sorted.
                    if entries[index - 1].0 == *key {
                        return Err(unexpected("a map that has each key once", value));
                    }
                    json.push(',');
                }
                _ = write!(json, "{key}:");
                append(inner, item, nodes, json)
                    .map_err(|error| error.within(&format!("[{:.MAX_QUOTE$}]", key.to_string())))?;
            }
            json.push('}');
        }
        _ => return Err(wrong()),
    }
    Ok(())
}

fn check_key(ty: &Type, key: &Value<'_>) -> Result<(), Mismatch> {
    // "01" would be a second spelling of the key 1.
    let fits = match (ty, key) {
        (Type::Int, Value::Text(text)) => text.parse().is_ok_and(|n: i32| n.to_string() == *text),
        (Type::Long, Value::Text(text)) => text.parse().is_ok_and(|n: i64| n.to_string() == *text),
        (Type::Char, Value::Text(text)) => text.len() == 1,
        _ => true,
    };
    if fits {
        return Ok(());
    }
    Err(unexpected(
        &format!("a map with keys of the type {ty}"),
        key,
    ))
}

fn wrong_type(ty: &Type, value: &Value<'_>) -> Mismatch {
    let meaning = match ty {
        Type::Int => " (an integer of 32 bits)",
        Type::Long => " (an integer of 64 bits)",
        Type::Char => " (a string of one ASCII character)",
        _ => "",
    };
    unexpected(&format!("of the type {ty}{meaning}"), value)
}
