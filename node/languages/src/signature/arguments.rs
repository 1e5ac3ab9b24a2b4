//! From the arguments of a case to the input of a harness.

use std::ops::Range;

use quorun_text::values::Value;

use super::conform::{conform, int, items, list, unexpected};
use super::heap::{Heap, write_pointer};
use super::{Method, Mismatch, NodeKind, Parameter, Shape, Signature, Type, notation};

/// The arguments of a case, with their nodes linked.
#[derive(Debug, Default)]
pub(super) struct Case<'a> {
    pub(super) heap: Heap,
    /// The arguments of the function or the constructor.
    pub(super) arguments: Vec<Argument>,
    /// The method of each snapshot.
    pub(super) called: Vec<&'a Method>,
    /// The calls on an object, as a harness reads them.
    calls: Option<String>,
}

#[derive(Debug)]
pub(super) struct Argument {
    /// The value as a harness reads it.
    json: String,
    /// The rows of its nodes, if its type is a node and it is no reference.
    pub(super) rows: Range<usize>,
}

impl Signature {
    /// Returns what a harness reads for these arguments.
    ///
    /// # Errors
    /// Returns the first argument that does not fit.
    pub fn input(&self, arguments: &[u8]) -> Result<String, Mismatch> {
        let case = self.case(arguments)?;
        let tables = self
            .node_kinds()
            .into_iter()
            .map(|kind| case.heap.table(kind));
        let values = case.arguments.into_iter().map(|argument| argument.json);
        Ok(list(&Vec::from_iter(
            tables.chain(values).chain(case.calls),
        )))
    }

    /// Returns a name for each item of a case's arguments.
    #[must_use]
    pub fn argument_names(&self) -> Vec<&str> {
        match &self.shape {
            Shape::Function(method) | Shape::RoundTrip { encode: method, .. } => {
                names(&method.parameters)
            }
            Shape::Class { .. } => vec!["calls", "arguments"],
        }
    }

    pub(super) fn case(&self, arguments: &[u8]) -> Result<Case<'_>, Mismatch> {
        self.read_case(arguments)
            .map_err(|error| error.within("arguments"))
    }

    fn read_case(&self, arguments: &[u8]) -> Result<Case<'_>, Mismatch> {
        let arguments = Value::parse(arguments).map_err(Mismatch::new)?;
        let (first, last) = match &self.shape {
            Shape::Function(function) => (function, function),
            Shape::RoundTrip { encode, decode } => (encode, decode),
            Shape::Class { methods, .. } => return self.read_calls(methods, &arguments),
        };

        let mut case = Case::default();
        case.arguments = case.read_arguments(&first.parameters, &arguments)?;
        case.called.push(last);
        Ok(case)
    }

    fn read_calls<'a>(
        &self,
        methods: &'a [Method],
        both: &Value<'_>,
    ) -> Result<Case<'a>, Mismatch> {
        const EXPECTED: &str =
            "two lists of the same length: the names of the calls, and their arguments";
        let [Value::List(names), Value::List(arguments)] = items(both, EXPECTED)? else {
            return Err(unexpected(EXPECTED, both));
        };
        if names.is_empty() || names.len() != arguments.len() {
            return Err(unexpected(EXPECTED, both));
        }
        if names[0].text() != Some(&self.class) {
            return Err(
                unexpected(&format!("the class {:?}", self.class), &names[0])
                    .at(0)
                    .at(0),
            );
        }

        let mut case = Case::default();
        case.arguments = case
            .read_arguments(self.constructor(), &arguments[0])
            .map_err(|error| error.at(0).at(1))?;

        let mut calls = Vec::new();
        for (place, name) in names.iter().enumerate().skip(1) {
            let Some(index) = methods
                .iter()
                .position(|method| name.text() == Some(&method.name))
            else {
                let known = Vec::from_iter(methods.iter().map(|method| method.name.as_str()));
                let expected = format!("one of the methods ({})", known.join(", "));
                return Err(unexpected(&expected, name).at(place).at(0));
            };
            let arguments = case
                .read_arguments(&methods[index].parameters, &arguments[place])
                .map_err(|error| error.at(place).at(1))?;

            let mut call = vec![index.to_string()];
            call.extend(arguments.into_iter().map(|argument| argument.json));
            calls.push(list(&call));
            case.called.push(&methods[index]);
        }
        case.calls = Some(list(&calls));
        Ok(case)
    }
}

impl Case<'_> {
    fn read_arguments(
        &mut self,
        parameters: &[Parameter],
        values: &Value<'_>,
    ) -> Result<Vec<Argument>, Mismatch> {
        let values = match values {
            Value::List(values) if values.len() == parameters.len() => values,
            _ if parameters.is_empty() => return Err(unexpected("an empty list", values)),
            _ => {
                let names = names(parameters).join(", ");
                let expected = format!("a list with one item for each parameter ({names})");
                return Err(unexpected(&expected, values));
            }
        };

        let mut arguments = Vec::new();
        for (index, (parameter, value)) in parameters.iter().zip(values).enumerate() {
            let argument = self.read_argument(parameter, value, &mut arguments);
            arguments.push(argument.map_err(|error| error.at(index))?);
        }
        Ok(arguments)
    }

    fn read_argument(
        &mut self,
        parameter: &Parameter,
        value: &Value<'_>,
        earlier: &mut [Argument],
    ) -> Result<Argument, Mismatch> {
        let mut rows = 0..0;
        let json = match (parameter.tail_of, parameter.node_of, &parameter.ty) {
            (Some(list), target, _) => {
                if let Some(row) = earlier[target.unwrap_or(list)].row_at(value)? {
                    self.link_tail(&mut earlier[list], row);
                }
                int(value)?.to_string()
            }
            (None, Some(_), _) if value.is_null() => write_pointer(None),
            (None, Some(owner), Type::Node(kind)) => {
                self.find(*kind, &earlier[owner], value)?.to_string()
            }
            (None, _, ty) => conform(ty, value, &mut |kind, value| {
                let nodes = &mut self.heap[kind];
                let first = notation::read(kind, value, nodes)?;
                rows = first.unwrap_or(nodes.len())..nodes.len();
                Ok(write_pointer(first))
            })?,
        };
        Ok(Argument { json, rows })
    }

    fn link_tail(&mut self, list: &mut Argument, row: usize) {
        match list.rows.clone().next_back() {
            Some(tail) => self.heap[NodeKind::List][tail].links[0] = Some(row),
            // A list without nodes of its own begins within the other.
            None => list.json = write_pointer(Some(row)),
        }
    }

    /// Returns the row of the one node of an argument that has this `val`.
    pub(super) fn find(
        &self,
        kind: NodeKind,
        owner: &Argument,
        val: &Value<'_>,
    ) -> Result<usize, Mismatch> {
        let wanted = int(val).ok();
        let mut rows = owner
            .rows
            .clone()
            .filter(|row| Some(self.heap[kind][*row].val) == wanted);
        match (rows.next(), rows.next()) {
            (Some(row), None) => Ok(row),
            _ => Err(unexpected("the val of exactly one node", val)),
        }
    }
}

impl Argument {
    /// Returns the row at a position of this list, or none for -1.
    pub(super) fn row_at(&self, position: &Value<'_>) -> Result<Option<usize>, Mismatch> {
        let number = int(position)?;
        match usize::try_from(number) {
            Ok(index) if index < self.rows.len() => Ok(Some(self.rows.start + index)),
            _ if number == -1 => Ok(None),
            _ => Err(unexpected(
                &format!("-1 or a position below {}", self.rows.len()),
                position,
            )),
        }
    }
}

fn names(parameters: &[Parameter]) -> Vec<&str> {
    parameters
        .iter()
        .map(|parameter| parameter.name.as_str())
        .collect()
}
