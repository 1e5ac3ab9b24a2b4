//! Reads a signature as its author writes it, and establishes the invariants of [`Signature`].

use std::collections::HashSet;

use quorun_text::values::Value;

use super::conform::{items, unexpected};
use super::{Answer, Method, Mismatch, NodeKind, Parameter, Shape, Signature, Type};

/// The generated code grows with these limits.
pub(crate) const MAX_NAME: usize = 64;
const MAX_ITEMS: usize = 32;

const METHOD_FIELDS: [&str; 3] = ["name", "parameters", "returns"];
const FUNCTION_FIELDS: [&str; 7] = [
    "name",
    "parameters",
    "returns",
    "class",
    "returns_node_of",
    "returns_copy_of",
    "returns_length",
];
const CLASS_FIELDS: [&str; 4] = ["class", "constructor", "methods", "round_trip"];
const PLAIN_PARAMETER_FIELDS: [&str; 2] = ["name", "type"];
const PARAMETER_FIELDS: [&str; 5] = ["name", "type", "node_of", "tail_of", "passed"];

impl Signature {
    /// Reads a signature. `result_argument` is the job's field of that name.
    ///
    /// # Errors
    /// Returns the first field that is wrong.
    pub fn parse(json: &str, result_argument: Option<usize>) -> Result<Self, Mismatch> {
        const PATH: &str = "signature";
        let value =
            Value::parse(json.as_bytes()).map_err(|error| Mismatch::new(error).within(PATH))?;
        let object = Object::new(&value, PATH.to_owned())?;

        let signature = if object.get("methods").is_none() && object.get("constructor").is_none() {
            function(&object, result_argument)?
        } else if result_argument.is_some() {
            return Err(result_argument_error("needs the signature of a function"));
        } else {
            class(&object)?
        };

        let mut kinds = signature.node_kinds();
        if kinds.iter().any(|kind| kind.class() == signature.class) {
            return Err(object.error("class", "is the name of its nodes' class"));
        }
        kinds.retain(|kind| kind.class() != kind.name());
        if let [first, second, ..] = kinds[..] {
            let message = format!(
                "cannot have both {} and {}: programs call each Node",
                first.name(),
                second.name()
            );
            return Err(Mismatch::new(message).within(PATH));
        }
        Ok(signature)
    }
}

fn function(object: &Object<'_>, result_argument: Option<usize>) -> Result<Signature, Mismatch> {
    object.allow(&FUNCTION_FIELDS)?;
    let class = match object.get("class") {
        Some(_) => object.name("class")?,
        None => "Solution".to_owned(),
    };
    let mut function = method(object, &class, &PARAMETER_FIELDS)?;
    function.answer = answer(object, &function, result_argument)?;
    Ok(Signature {
        class,
        shape: Shape::Function(function),
    })
}

fn answer(
    object: &Object<'_>,
    function: &Method,
    result_argument: Option<usize>,
) -> Result<Answer, Mismatch> {
    let returns = function.returns.as_ref();
    let node_of = object.owner("returns_node_of", &function.parameters, returns)?;
    let copy_of = object.owner("returns_copy_of", &function.parameters, returns)?;
    let returns_length = object.flag("returns_length")? == Some(true);

    let changed = result_argument.and_then(|index| function.parameters.get(index));
    let is_reachable = |parameter: &Parameter| {
        parameter.is_passed
            || function
                .parameters
                .iter()
                .any(|other| other.node_of == result_argument)
    };
    if !changed.is_none_or(is_reachable) {
        return Err(result_argument_error(
            "names an argument that the function cannot reach",
        ));
    }

    let changed = changed.map(|parameter| &parameter.ty);
    let is_list = matches!(changed, Some(Type::Array(_) | Type::List(_)));
    if returns_length && !(is_list && returns == Some(&Type::Int)) {
        return Err(object.error(
            "returns_length",
            "needs a function that returns int, and a list as result_argument",
        ));
    }

    match (result_argument, node_of, copy_of) {
        // Every program would pass.
        (None, None, None) if returns.is_none() => Err(object.error(
            "returns",
            "should be a type, unless result_argument names the argument that the function changes",
        )),
        (None, None, None) => Ok(Answer::Returned),
        (None, Some(index), None) => Ok(Answer::NodeOf(index)),
        (None, None, Some(index)) => Ok(Answer::CopyOf(index)),
        (None, Some(_), Some(_)) => {
            Err(object.error("returns_copy_of", "cannot be combined with returns_node_of"))
        }
        (Some(index), None, None) if returns_length => Ok(Answer::Prefix(index)),
        (Some(index), None, None)
            if is_list || matches!(changed, Some(Type::Map(..) | Type::Node(_))) =>
        {
            Ok(Answer::Argument(index))
        }
        (Some(_), None, None) => Err(result_argument_error(
            "should be the index, from 0, of a parameter that is a list, a map or a node",
        )),
        (Some(_), _, _) => Err(result_argument_error(
            "cannot be combined with returns_node_of or returns_copy_of",
        )),
    }
}

pub(crate) fn result_argument_error(message: &str) -> Mismatch {
    Mismatch::new(message).within("result_argument")
}

fn class(object: &Object<'_>) -> Result<Signature, Mismatch> {
    object.allow(&CLASS_FIELDS)?;
    let class = object.name("class")?;
    let constructor = parameters(object, "constructor", &PLAIN_PARAMETER_FIELDS)?;
    let mut methods = Vec::new();
    for object in object.named_objects("methods", &METHOD_FIELDS)? {
        methods.push(method(&object, &class, &PLAIN_PARAMETER_FIELDS)?);
    }
    if methods.iter().all(|method| method.returns.is_none()) {
        return Err(object.error("methods", "should have a method that returns a value"));
    }

    if object.flag("round_trip")? != Some(true) {
        let shape = Shape::Class {
            constructor,
            methods,
        };
        return Ok(Signature { class, shape });
    }
    if !constructor.is_empty() {
        return Err(object.error("constructor", "cannot be combined with round_trip"));
    }
    match <[Method; 2]>::try_from(methods) {
        Ok([encode, decode]) if is_round_trip(&encode, &decode) => Ok(Signature {
            class,
            shape: Shape::RoundTrip { encode, decode },
        }),
        _ => Err(object.error(
            "methods",
            "should be two for a round trip: from one parameter to string, and from string back to its type",
        )),
    }
}

fn is_round_trip(encode: &Method, decode: &Method) -> bool {
    let ([value], [text]) = (&encode.parameters[..], &decode.parameters[..]) else {
        return false;
    };
    encode.returns == Some(Type::String)
        && text.ty == Type::String
        && decode.returns.as_ref() == Some(&value.ty)
}

fn method(object: &Object<'_>, class: &str, parameter_fields: &[&str]) -> Result<Method, Mismatch> {
    let name = object.name("name")?;
    if name == class {
        return Err(object.error("name", "should differ from the name of the class"));
    }
    let parameters = parameters(object, "parameters", parameter_fields)?;
    let returns = match object.text("returns")? {
        None | Some("void") => None,
        Some(_) => Some(object.ty("returns")?),
    };
    Ok(Method {
        name,
        parameters,
        returns,
        answer: Answer::Returned,
    })
}

fn parameters(
    owner: &Object<'_>,
    field: &str,
    fields: &[&str],
) -> Result<Vec<Parameter>, Mismatch> {
    let mut parameters = Vec::new();
    for object in owner.named_objects(field, fields)? {
        parameters.push(parameter(&object, &parameters)?);
    }
    Ok(parameters)
}

fn parameter(object: &Object<'_>, earlier: &[Parameter]) -> Result<Parameter, Mismatch> {
    let list = Type::Node(NodeKind::List);
    let ty = object.ty("type")?;
    let tail_of = object.owner("tail_of", earlier, Some(&list))?;
    if tail_of.is_some() && ty != Type::Int {
        return Err(object.error("type", "should be int, the position to which tail_of links"));
    }
    let referenced = if tail_of.is_some() { &list } else { &ty };
    Ok(Parameter {
        name: object.name("name")?,
        node_of: object.owner("node_of", earlier, Some(referenced))?,
        is_passed: object.flag("passed")?.unwrap_or(tail_of.is_none()),
        tail_of,
        ty,
    })
}

/// A JSON object that knows its path. A field that is null counts as missing.
pub(crate) struct Object<'a> {
    entries: &'a [(Value<'a>, Value<'a>)],
    path: String,
}

impl<'a> Object<'a> {
    pub(crate) fn new(value: &'a Value<'a>, path: String) -> Result<Self, Mismatch> {
        match value {
            Value::Map(entries) => Ok(Self { entries, path }),
            _ => Err(unexpected("an object", value).within(&path)),
        }
    }

    pub(crate) fn path_of(&self, field: &str) -> String {
        format!("{}.{field:.MAX_NAME$}", self.path)
    }

    pub(crate) fn error(&self, field: &str, message: &str) -> Mismatch {
        Mismatch::new(message).within(&self.path_of(field))
    }

    fn fields(&self) -> impl Iterator<Item = (&'a str, &'a Value<'a>)> {
        let present = self.entries.iter().filter(|(_, value)| !value.is_null());
        present.filter_map(|(key, value)| Some((key.text()?, value)))
    }

    pub(crate) fn get(&self, field: &str) -> Option<&'a Value<'a>> {
        self.fields()
            .find(|(name, _)| *name == field)
            .map(|(_, value)| value)
    }

    pub(crate) fn allow(&self, fields: &[&str]) -> Result<(), Mismatch> {
        match self.fields().find(|(name, _)| !fields.contains(name)) {
            Some((name, _)) => Err(self.error(
                name,
                &format!("does not belong here; the fields are {}", fields.join(", ")),
            )),
            None => Ok(()),
        }
    }

    fn flag(&self, field: &str) -> Result<Option<bool>, Mismatch> {
        match self.get(field) {
            None => Ok(None),
            Some(Value::Constant(word)) => Ok(Some(*word == "true")),
            Some(other) => Err(unexpected("true or false", other).within(&self.path_of(field))),
        }
    }

    fn text(&self, field: &str) -> Result<Option<&'a str>, Mismatch> {
        match self.get(field) {
            None => Ok(None),
            Some(Value::Text(text)) => Ok(Some(text)),
            Some(other) => Err(unexpected("a string", other).within(&self.path_of(field))),
        }
    }

    pub(crate) fn required_text(&self, field: &str) -> Result<&'a str, Mismatch> {
        self.text(field)?
            .ok_or_else(|| self.error(field, "is missing"))
    }

    /// Reads a name. It becomes a part of generated code.
    pub(crate) fn name(&self, field: &str) -> Result<String, Mismatch> {
        let name = self.required_text(field)?;
        let is_identifier = name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
        if is_identifier && name.len() <= MAX_NAME {
            return Ok(name.to_owned());
        }
        let message = format!(
            "should have at most {MAX_NAME} ASCII letters, digits and underscores, and begin with a letter"
        );
        Err(self.error(field, &message))
    }

    fn ty(&self, field: &str) -> Result<Type, Mismatch> {
        Type::parse(self.required_text(field)?).map_err(|message| self.error(field, &message))
    }

    /// Reads the name of a parameter that has its own nodes of this type, and returns its index.
    fn owner(
        &self,
        field: &str,
        parameters: &[Parameter],
        ty: Option<&Type>,
    ) -> Result<Option<usize>, Mismatch> {
        let Some(name) = self.text(field)? else {
            return Ok(None);
        };
        let Some(ty @ Type::Node(_)) = ty else {
            return Err(self.error(field, "needs a node as the type, such as TreeNode"));
        };
        let is_owner =
            |other: &Parameter| other.name == name && other.ty == *ty && other.node_of.is_none();
        match parameters.iter().position(is_owner) {
            Some(index) => Ok(Some(index)),
            None => Err(self.error(
                field,
                &format!("should name an earlier parameter of the type {ty}, without node_of"),
            )),
        }
    }

    /// Reads a list of objects whose names differ in every language's spelling.
    pub(crate) fn named_objects(
        &self,
        field: &str,
        fields: &[&str],
    ) -> Result<Vec<Self>, Mismatch> {
        let path = self.path_of(field);
        let values = match self.get(field) {
            Some(list) => items(list, "a list").map_err(|error| error.within(&path))?,
            None => &[],
        };
        if values.len() > MAX_ITEMS {
            return Err(self.error(field, &format!("should have at most {MAX_ITEMS} items")));
        }

        let mut objects = Vec::new();
        let mut names = HashSet::new();
        for (index, value) in values.iter().enumerate() {
            let object = Self::new(value, format!("{path}[{index}]"))?;
            object.allow(fields)?;
            if !names.insert(object.name("name")?.replace('_', "").to_ascii_lowercase()) {
                return Err(object.error(
                    "name",
                    "should differ from the others in more than case and underscores",
                ));
            }
            objects.push(object);
        }
        Ok(objects)
    }
}
