//! Checks the value that a case expects, and writes it as a result is written.

use quorun_text::values::Value;

use super::arguments::Case;
use super::conform::{conform, int, items, list, unexpected};
use super::heap::Heap;
use super::notation::{self, END_OF_LEVEL, Writer};
use super::{Answer, Method, Mismatch, NodeKind, Shape, Signature, Type};

impl Signature {
    /// Returns an expected value in the form that is compared. Without the `arguments`, what depends
    /// on them stays unchecked, such as the results of calls on an object.
    ///
    /// # Errors
    /// Returns the first part that does not fit.
    pub fn expected(&self, arguments: Option<&[u8]>, returns: &[u8]) -> Result<String, Mismatch> {
        let case = arguments.filter(|_| self.result_depends_on_case());
        let case = case.map(|arguments| self.case(arguments)).transpose()?;
        self.read_expected(case.as_ref(), returns)
            .map_err(|error| error.within("returns"))
    }

    fn read_expected(&self, case: Option<&Case<'_>>, returns: &[u8]) -> Result<String, Mismatch> {
        let value = Value::parse(returns).map_err(Mismatch::new)?;
        if let Shape::Function(method) | Shape::RoundTrip { decode: method, .. } = &self.shape {
            return answer(method, case, &value);
        }

        let values = items(&value, "a list with the result of each call")?;
        let Some(case) = case else {
            return Ok(value.to_string());
        };
        let calls = 1 + case.called.len();
        if values.len() != calls {
            return Err(unexpected(
                &format!("a list with the results of {calls} calls"),
                &value,
            ));
        }

        // The constructor returns nothing.
        let types = case.called.iter().map(|method| method.returns.as_ref());
        let mut results = Vec::new();
        for (index, ty) in [None].into_iter().chain(types).enumerate() {
            results.push(normalize(ty, &values[index]).map_err(|error| error.at(index))?);
        }
        Ok(list(&results))
    }
}

fn answer(method: &Method, case: Option<&Case<'_>>, value: &Value<'_>) -> Result<String, Mismatch> {
    match (method.answer, &method.returns) {
        (Answer::Argument(index) | Answer::Prefix(index), _) => {
            normalize(Some(&method.parameters[index].ty), value)
        }
        (Answer::NodeOf(_), Some(Type::Node(kind))) if value.is_null() => {
            Ok(kind.no_reference().to_owned())
        }
        (Answer::NodeOf(index), Some(Type::Node(kind))) => {
            match case {
                Some(case) if *kind == NodeKind::List => _ = case.arguments[index].row_at(value)?,
                Some(case) => _ = case.find(*kind, &case.arguments[index], value)?,
                None => {}
            }
            Ok(int(value)?.to_string())
        }
        (_, returns) => normalize(returns.as_ref(), value),
    }
}

fn normalize(ty: Option<&Type>, value: &Value<'_>) -> Result<String, Mismatch> {
    let ty = match ty {
        Some(ty) => ty,
        None if value.is_null() => return Ok(value.to_string()),
        None => return Err(unexpected("null, since the call returns nothing", value)),
    };

    let mut heap = Heap::default();
    let mut writer = Writer::default();
    conform(ty, value, &mut |kind, value| {
        if kind == NodeKind::NextTree {
            return levels(value);
        }
        let root = notation::read(kind, value, &mut heap[kind])?;
        writer.write(kind, &heap[kind], root)
    })
}

fn levels(value: &Value<'_>) -> Result<String, Mismatch> {
    let expected = format!("a list with {END_OF_LEVEL:?} behind each level");
    let is_end = |item: &Value<'_>| item.text() == Some(END_OF_LEVEL);
    let items = items(value, &expected)?;
    if items.last().is_none_or(is_end) && items.iter().all(|item| is_end(item) || int(item).is_ok())
    {
        return Ok(value.to_string());
    }
    Err(unexpected(&expected, value))
}
