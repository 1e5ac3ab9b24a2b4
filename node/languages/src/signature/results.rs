//! From the record of a harness to a result in the notation of the cases.

use quorun_text::values::Value;

use super::arguments::Case;
use super::conform::{conform, int, list, unexpected};
use super::heap::{Heap, malformed, parts, reachable, read_pointer};
use super::notation::Writer;
use super::{Answer, Method, Mismatch, NodeKind, Shape, Signature, Type};

const RETURNED: &str = "the returned value";

impl Signature {
    /// Returns the result that a record describes.
    ///
    /// # Errors
    /// Says why the result is wrong, whatever is expected. The text can quote the arguments.
    pub fn result(&self, arguments: &[u8], record: &[u8]) -> Result<String, Mismatch> {
        let mut case = Case::default();
        if self.result_depends_on_case() {
            case = self.case(arguments)?;
        } else {
            case.called.extend(self.methods().last());
        }

        let record = Value::parse(record).map_err(|error| Mismatch::new(error).within(RETURNED))?;
        let snapshots = match &record {
            Value::List(snapshots) if snapshots.len() == case.called.len() => snapshots,
            _ => return Err(malformed().within(RETURNED)),
        };

        let kinds = self.node_kinds();
        let mut writer = Writer::default();
        let mut result = |index: usize| {
            let method = case.called[index];
            let snapshot = Snapshot::read(method, &kinds, &snapshots[index])
                .map_err(|error| error.within(RETURNED))?;
            if matches!(self.shape, Shape::RoundTrip { .. }) {
                snapshot.check_decoded(&kinds)?;
            }
            snapshot.answer(&case, &mut writer)
        };
        if !matches!(self.shape, Shape::Class { .. }) {
            return result(0);
        }

        // The constructor is the first call.
        let mut results = vec!["null".to_owned()];
        for (index, method) in case.called.iter().enumerate() {
            let call = || format!("in call {} ({}), ", index + 2, method.name);
            results.push(result(index).map_err(|error| error.within(&call()))?);
        }
        Ok(list(&results))
    }

    /// Returns how many times as large as its arguments and its expected value a right record can be.
    #[must_use]
    pub fn record_growth(&self) -> u64 {
        // A node of 2 bytes becomes a row with four indices, and so small a number can get 17 digits.
        let grows = |ty: &&Type| matches!(ty.innermost(), Type::Node(_) | Type::Double);
        // A harness may escape a character of 2 bytes with 6.
        if self.declared_types().iter().any(grows) {
            16
        } else {
            3
        }
    }

    /// Returns whether a short record can stand for a huge result, because its parts share nodes.
    #[must_use]
    pub fn result_can_repeat_nodes(&self) -> bool {
        let repeats = |ty: &Type| match ty {
            Type::Node(NodeKind::List | NodeKind::Random | NodeKind::Graph) => false,
            _ => ty.has_nodes(),
        };
        self.methods().into_iter().any(|method| {
            let observed = method.observed().map(|index| &method.parameters[index].ty);
            method.returns.iter().chain(observed).any(repeats)
        })
    }

    /// Returns whether the arguments must be read to understand a result.
    pub(super) const fn result_depends_on_case(&self) -> bool {
        match &self.shape {
            Shape::Function(function) => {
                matches!(function.answer, Answer::CopyOf(_) | Answer::NodeOf(_))
            }
            Shape::Class { .. } => true,
            Shape::RoundTrip { .. } => false,
        }
    }
}

/// The state after one call.
struct Snapshot<'a> {
    method: &'a Method,
    returned: &'a Value<'a>,
    /// The observed argument, or null.
    argument: &'a Value<'a>,
    heap: Heap,
}

impl<'a> Snapshot<'a> {
    fn read(
        method: &'a Method,
        kinds: &[NodeKind],
        snapshot: &'a Value<'a>,
    ) -> Result<Self, Mismatch> {
        let (returned, argument, tables) = match (parts(snapshot)?, method.observed()) {
            ([returned, argument, tables @ ..], Some(_)) => (returned, argument, tables),
            ([returned, tables @ ..], None) => (returned, &Value::Constant("null"), tables),
            _ => return Err(malformed()),
        };
        Ok(Self {
            method,
            returned,
            argument,
            heap: Heap::read(kinds, tables)?,
        })
    }

    fn answer(&self, case: &Case<'_>, writer: &mut Writer) -> Result<String, Mismatch> {
        let returned = match (self.method.answer, &self.method.returns) {
            (Answer::Argument(index), _) => {
                return self.write_argument(index, self.argument, writer);
            }
            (Answer::Prefix(index), _) => {
                let prefix = self.prefix().map_err(|error| error.within(RETURNED))?;
                return self.write_argument(index, &prefix, writer);
            }
            (Answer::NodeOf(index), Some(Type::Node(kind))) => self.reference(*kind, index, case),
            (Answer::CopyOf(index), Some(ty @ Type::Node(kind))) => self
                .check_copy(*kind, index, case)
                .and_then(|()| self.write(ty, self.returned, writer)),
            (_, Some(ty)) => self.write(ty, self.returned, writer),
            (_, None) => Ok("null".to_owned()),
        };
        returned.map_err(|error| error.within(RETURNED))
    }

    fn write(&self, ty: &Type, value: &Value<'_>, writer: &mut Writer) -> Result<String, Mismatch> {
        conform(ty, value, &mut |kind, pointer| {
            let nodes = &self.heap[kind];
            writer.write(kind, nodes, read_pointer(pointer, nodes.len())?)
        })
    }

    fn write_argument(
        &self,
        index: usize,
        value: &Value<'_>,
        writer: &mut Writer,
    ) -> Result<String, Mismatch> {
        let parameter = &self.method.parameters[index];
        self.write(&parameter.ty, value, writer)
            .map_err(|error| error.within(&format!("after the call, {}", parameter.name)))
    }

    /// Returns the items of the argument that count. The others may have any type.
    fn prefix(&self) -> Result<Value<'a>, Mismatch> {
        let Value::List(items) = self.argument else {
            return Ok(self.argument.clone());
        };
        match usize::try_from(int(self.returned)?) {
            Ok(length) if length <= items.len() => Ok(Value::List(items[..length].to_vec())),
            _ => Err(unexpected(
                &format!("a length from 0 to {}", items.len()),
                self.returned,
            )),
        }
    }

    /// Names the returned node as the case does, whatever the program has made of its `val`.
    fn reference(&self, kind: NodeKind, owner: usize, case: &Case<'_>) -> Result<String, Mismatch> {
        let nodes = &self.heap[kind];
        let Some(row) = read_pointer(self.returned, nodes.len())? else {
            return Ok(kind.no_reference().to_owned());
        };

        let rows = &case.arguments[owner].rows;
        match nodes[row].origin.filter(|origin| rows.contains(origin)) {
            Some(origin) if kind == NodeKind::List => Ok((origin - rows.start).to_string()),
            Some(origin) => Ok(case.heap[kind][origin].val.to_string()),
            None => Err(Mismatch::new(format!(
                "should be one of the nodes of {}, not another node with the val {}",
                self.method.parameters[owner].name, nodes[row].val
            ))),
        }
    }

    fn check_copy(&self, kind: NodeKind, original: usize, case: &Case<'_>) -> Result<(), Mismatch> {
        let name = &self.method.parameters[original].name;
        let nodes = &self.heap[kind];
        for row in reachable(nodes, read_pointer(self.returned, nodes.len())?) {
            if nodes[row].origin.is_some() {
                return Err(Mismatch::new(format!(
                    "should be a copy of {name}, but its node with the val {} is the original one",
                    nodes[row].val
                )));
            }
        }

        let is_unchanged = |row: usize| {
            let now = &nodes[row];
            let links = now
                .links
                .iter()
                .map(|link| link.and_then(|row| nodes[row].origin));
            let before = now.origin.and_then(|origin| case.heap[kind].get(origin));
            before.is_some_and(|before| {
                before.val == now.val && links.eq(before.links.iter().copied())
            })
        };
        let rows = reachable(nodes, read_pointer(self.argument, nodes.len())?);
        if rows.into_iter().all(is_unchanged) {
            return Ok(());
        }
        Err(Mismatch::new(format!(
            "is a copy, but the program has changed {name} itself"
        )))
    }

    /// Rejects a round trip that has only kept the argument's nodes in a variable.
    fn check_decoded(&self, kinds: &[NodeKind]) -> Result<(), Mismatch> {
        let mut nodes = kinds.iter().flat_map(|kind| &self.heap[*kind]);
        if nodes.any(|node| node.origin.is_some()) {
            return Err(Mismatch::new(
                "should be built from the string, but has nodes of the original",
            )
            .within(RETURNED));
        }
        Ok(())
    }
}
