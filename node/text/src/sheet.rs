//! Tables as spreadsheets save and open them.

use anyhow::ensure;

/// Returns the rows that are not empty. The first one shows the separator.
///
/// # Errors
/// Returns an error if a quotation mark is not closed, because its cell would take all further rows.
pub fn rows(text: &str) -> anyhow::Result<Vec<Vec<String>>> {
    /// Row that must come out as it is added.
    const END: &str = "\0";
    let (separators, text) = match text.split_once('\n') {
        Some((first, rest)) if first.len() == 5 && first.starts_with("sep=") => {
            (&first.as_bytes()[4..], rest)
        }
        _ => (&b"|,;\t"[..], text),
    };
    let text = format!("{text}\n{END}");
    let read = |separator: &u8| {
        let reader = csv::ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(*separator)
            .from_reader(text.as_bytes());
        let rows = reader
            .into_records()
            .flatten()
            .map(|row| Vec::from_iter(row.iter().map(str::to_owned)));
        rows.filter(|row| row.iter().any(|cell| !cell.trim().is_empty()))
    };
    let separator = separators
        .iter()
        .max_by_key(|separator| read(separator).next().map(|row| row.len()));
    let mut rows = Vec::from_iter(separator.into_iter().flat_map(read));
    ensure!(
        rows.pop().is_some_and(|last| last == [END]),
        "row {}: a quotation mark is not closed",
        rows.len() + 1
    );
    Ok(rows)
}

/// Formats rows as CSV in which no cell is a formula. Its byte-order mark tells Excel that it is UTF-8.
#[must_use]
pub fn csv(rows: &[Vec<String>]) -> String {
    let mut text = String::from('\u{feff}');
    text.extend(rows.iter().map(|row| line(row)));
    text
}

/// Formats a further row of such a table.
#[must_use]
pub fn line(row: &[String]) -> String {
    Vec::from_iter(row.iter().map(|own| cell(own))).join(",") + "\n"
}

fn cell(text: &str) -> String {
    // Moodle writes this for a missing date.
    if text == "-" {
        return text.to_owned();
    }
    let (mut cell, mut begins) = (String::new(), true);
    for sign in text
        .chars()
        .map(|sign| if sign.is_control() { ' ' } else { sign })
    {
        if begins && "=+-@＝＋－＠".contains(sign) {
            cell.push('\'');
        }
        // In many countries a spreadsheet splits at semicolons, also within these quotation marks.
        begins = sign == ';' || begins && (sign.is_whitespace() || sign == '"');
        cell.push(sign);
    }
    if cell.contains([',', ';', '"']) {
        format!("\"{}\"", cell.replace('"', "\"\""))
    } else {
        cell
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separator_is_found() {
        for text in [
            "a,b\n\"1,5\",2",
            "\na;b\n;\n1,5;2\n",
            "a\tb\n1,5\t2",
            "sep=:\na:b\n1,5:2",
        ] {
            assert_eq!(rows(text).unwrap(), [["a", "b"], ["1,5", "2"]], "{text}");
        }
        assert!(
            rows("a\n\"b\nc")
                .unwrap_err()
                .to_string()
                .starts_with("row 2")
        );
    }

    #[test]
    fn no_cell_is_a_formula() {
        let row = ["=A1", "\t@x", "a;\"+1", "a-b"].map(str::to_owned).to_vec();
        assert_eq!(csv(&[row]), "\u{feff}'=A1, '@x,\"a;\"\"'+1\",a-b\n");
    }
}
