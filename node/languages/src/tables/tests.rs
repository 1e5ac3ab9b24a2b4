//! Signatures, cases and records. `tests/tests/sandbox/calls/sql.rs` runs the harness.

use serde_json::{Value, json};

use crate::{Interface, Plan};

fn signature(ty: &str) -> Value {
    let columns = json!([{ "name": "id", "type": "int" }, { "name": "a b", "type": ty }]);
    json!({ "tables": [{ "name": "T", "columns": columns }], "columns": columns })
}

fn interface(ty: &str) -> Interface {
    Interface::parse(&signature(ty).to_string(), None).unwrap()
}

#[test]
fn wrong_signature_is_refused_with_its_path() {
    for (field, value) in [
        ("tables", json!([])),
        ("tables", json!(null)),
        ("tables[0].name", json!("T; DROP")),
        ("tables[0].name", json!("SQLite_master")),
        ("tables[0].columns", json!([])),
        ("tables[0].columns[1].name", json!("ID")),
        ("columns", json!(null)),
        ("columns[0]", json!("id")),
        ("columns[0].name", json!("a\nSELECT 1")),
        ("columns[0].type", json!("int[]")),
    ] {
        let pointer = format!("/{field}").replace(['[', '.'], "/");
        let mut signature = signature("int");
        *signature.pointer_mut(&pointer.replace(']', "")).unwrap() = value;
        let error = Interface::parse(&signature.to_string(), None).unwrap_err();
        assert_eq!(error.path, format!("signature.{field}"));
    }
}

#[test]
fn changed_table_replaces_the_columns() {
    let mut signature = signature("int");
    let error = Interface::parse(&signature.to_string(), Some(0)).unwrap_err();
    assert_eq!(error.path, "signature.columns");

    signature["columns"].take();
    let error = Interface::parse(&signature.to_string(), Some(1)).unwrap_err();
    assert_eq!(error.path, "result_argument");
    let change = Interface::parse(&signature.to_string(), Some(0)).unwrap();
    assert_eq!(change.expected(None, b"[[1, 2]]").unwrap(), "[[1,2]]");
}

#[test]
fn cells_have_the_type_of_their_column() {
    for (ty, right, wrong) in [
        ("int", json!(i64::MAX), json!([1.5, "1", true, u64::MAX])),
        ("double", json!(0.5), json!(["0.5", []])),
        ("bool", json!(true), json!([2, "true"])),
        ("string", json!("'\"\0é"), json!([1])),
        (
            "date",
            json!("2000-02-29"),
            json!(["1900-02-29", "2024-1-05", "2024-13-01", "2024-+1-01", "é"]),
        ),
        (
            "datetime",
            json!("2024-12-31 23:59:59"),
            json!(["2024-12-31", "2024-12-31 24:00:00", "2024-12-31T00:00:00"]),
        ),
    ] {
        let arguments = json!([[[1, right], [null, null]]]).to_string();
        assert_eq!(interface(ty).input(arguments.as_bytes()), Ok(arguments));
        for value in wrong.as_array().unwrap() {
            let arguments = json!([[[1, value]]]).to_string();
            let error = interface(ty).input(arguments.as_bytes()).unwrap_err();
            assert_eq!(error.path, "arguments[0][0][1]", "{value}");
        }
    }
}

#[test]
fn cases_have_the_shape_of_their_tables() {
    let interface = interface("int");
    assert_eq!(interface.input(b"[[],[]]").unwrap_err().path, "arguments");
    assert_eq!(interface.input(b"[1]").unwrap_err().path, "arguments[0]");
    let error = interface.expected(None, b"[[1,2],[1]]").unwrap_err();
    assert_eq!(
        error.to_string(),
        "returns[1] should be a row [id, a b], not [1]"
    );
}

#[test]
fn columns_of_a_result_are_found_by_name() {
    let result = |record: &str| interface("bool").result(b"", record.as_bytes());
    assert_eq!(result(r#"[["A B","id"],[[1,7.0]]]"#).unwrap(), "[[7,true]]");
    for (record, words) in [
        ("null", "the program has no query"),
        (r#"[["id","x"],[]]"#, "not (id, x); name a column with AS"),
        (r#"[["id","a b","id"],[]]"#, "not (id, a b, id)"),
        (r#"[["id","a b"],[[1]]]"#, "row 1 should be"),
        (r#"[["id","a b"],[["1",0]]]"#, "id in row 1 should be"),
    ] {
        let error = result(record).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn only_sqlite_has_a_starter() {
    let starter = |name| interface("date").starter(&Plan::example(name, &[("a", "")]).language);
    assert!(starter("sqlite").unwrap().contains("--   a b  a date"));
    assert!(starter("python").is_err());
}
