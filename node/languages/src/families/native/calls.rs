//! The statements of a case, for languages without reflection.
//!
//! Their variables begin with an underscore, which no name of a signature does.

use crate::signature::{Method, NodeKind, Parameter, Shape, Signature, Type};

/// The variable with the value that is compared.
pub(crate) const RESULT: &str = "_result";
/// The variable with the string in the middle of a round trip.
pub(crate) const ENCODED: &str = "_encoded";

/// The statements of one language.
pub(crate) trait Statements {
    /// Calls a function of the harness that has no parameters.
    fn step(&self, name: &str) -> String;

    fn read_table(&self, kind: NodeKind) -> String;

    fn write_table(&self, kind: NodeKind) -> String;

    /// Declares a variable, and reads its value.
    fn read(&self, ty: &Type, variable: &str) -> String;

    fn write(&self, ty: &Type, variable: &str) -> String;

    /// Runs `body` with a new object, if the language has one for the shape.
    fn with_object(&self, arguments: &[String], body: &str) -> String;

    /// Calls a method, and declares a variable for its result. Each parameter has an argument, even
    /// if it is not passed.
    fn call(&self, method: &Method, arguments: &[String], result: &str) -> String;

    /// Reads a list of calls, and runs for each the statements with the index of its method.
    fn each_call(&self, methods: &[String]) -> String;
}

/// Returns the statements that read a case, make its calls, and write their snapshots.
pub(crate) fn case(language: &impl Statements, signature: &Signature) -> String {
    let call_and_write = |method: &Method| {
        let (reads, arguments) = read_arguments(language, &method.parameters);
        let call = language.call(method, &arguments, RESULT);
        reads + &call + &snapshot(language, signature, method)
    };
    let body = match &signature.shape {
        Shape::Function(function) => call_and_write(function),
        Shape::Class { methods, .. } => {
            language.each_call(&Vec::from_iter(methods.iter().map(call_and_write)))
        }
        Shape::RoundTrip { encode, decode } => {
            let (mut code, arguments) = read_arguments(language, &encode.parameters);
            code += &language.call(encode, &arguments, ENCODED);
            code += &language.call(decode, &[ENCODED.to_owned()], RESULT);
            code + &snapshot(language, signature, decode)
        }
    };

    let kinds = signature.node_kinds().into_iter();
    let tables = String::from_iter(kinds.map(|kind| language.read_table(kind)));
    let (reads, arguments) = read_arguments(language, signature.constructor());
    tables + &reads + &language.with_object(&arguments, &body)
}

fn argument(index: usize) -> String {
    format!("_argument{}", index + 1)
}

/// Returns the statements, and their variables.
fn read_arguments(language: &impl Statements, parameters: &[Parameter]) -> (String, Vec<String>) {
    let variables = Vec::from_iter((0..parameters.len()).map(argument));
    let pairs = parameters.iter().zip(&variables);
    let reads = pairs.map(|(parameter, variable)| language.read(&parameter.ty, variable));
    (reads.collect(), variables)
}

fn snapshot(language: &impl Statements, signature: &Signature, method: &Method) -> String {
    let mut code = language.step("begin_snapshot");
    let mut has_nodes = method.returns.as_ref().is_some_and(Type::has_nodes);
    code += &match &method.returns {
        Some(ty) => language.write(ty, RESULT),
        None => language.step("write_null"),
    };
    if let Some(index) = method.observed() {
        let ty = &method.parameters[index].ty;
        has_nodes |= ty.has_nodes();
        code += &language.write(ty, &argument(index));
    }

    for kind in signature.node_kinds() {
        // Code that is not needed would still take time to compile.
        code += &if has_nodes {
            language.write_table(kind)
        } else {
            language.step("write_empty_table")
        };
    }
    code + &language.step("end_snapshot")
}
