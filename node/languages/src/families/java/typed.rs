//! Signatures in Java.

use super::{Java, TYPED_HARNESS, classes, layout};
use crate::families::reflection::{self, Declarations, parameter_list};
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::{Method, NodeKind, Parameter, Shape, Signature, Type};
use crate::support::Typed;

const KEYWORDS: &str = "abstract assert boolean break byte case catch char class const continue \
    default do double else enum extends false final finally float for goto if implements import \
    instanceof int interface long native new null package private protected public return short \
    static strictfp super switch synchronized this throw throws transient true try void volatile while";

/// Further words that cannot name a class.
const RESTRICTED: [&str; 5] = ["permits", "record", "sealed", "var", "yield"];

impl Typed for Java {
    fn starter(&self, signature: &Signature) -> String {
        reflection::starter::<Self>(signature)
    }

    fn install(&self, plan: &mut Plan, signature: &Signature) -> Result<(), Refusal> {
        let program = plan.program()?;
        let package = String::from_iter(
            layout::package(&program)
                .into_iter()
                .flat_map(|part| [part, "."]),
        );
        let names = reflection::class_names(signature);
        let classes = Vec::from_iter(names.iter().map(|name| format!("{package}{name}")));

        reflection::describe::<Self>(plan, signature, &classes);
        Ok(super::install(
            plan,
            TYPED_HARNESS,
            &signature.node_kinds(),
        )?)
    }

    fn check(&self, signature: &Signature) -> Result<(), String> {
        let class = signature.class.as_str();
        if is_keyword(class) || RESTRICTED.contains(&class) {
            return Err(format!("{class} is a keyword"));
        }
        for method in signature.methods() {
            if is_keyword(&method.name) {
                return Err(format!("{} is a keyword", method.name));
            }
        }
        check_inherited(signature)?;
        reflection::check_class::<Self>(signature)
    }
}

impl Declarations for Java {
    const UNSOLVED: &str = "throw new UnsupportedOperationException(\"not implemented\");";

    fn type_name(ty: &Type) -> String {
        match ty {
            Type::Int | Type::Long | Type::Double | Type::Char => ty.to_string(),
            Type::Bool => "boolean".to_owned(),
            _ => boxed(ty),
        }
    }

    fn method(method: &Method) -> String {
        let returns = method.returns.as_ref().map(Self::type_name);
        let returns = returns.as_deref().unwrap_or("void");
        let parameters = parameter_list(&method.parameters, parameter);
        format!("public {returns} {}({parameters})", method.name)
    }

    fn constructor(signature: &Signature) -> String {
        let parameters = parameter_list(signature.constructor(), parameter);
        format!("public {}({parameters})", signature.class)
    }

    fn class_head(signature: &Signature) -> String {
        let mut head = format!("class {} {{\n", signature.class);
        if matches!(signature.shape, Shape::Class { .. }) {
            head.extend(["    ", &Self::constructor(signature), " {\n\n    }\n\n"]);
        }
        head
    }

    fn node(kind: NodeKind) -> String {
        classes::node(kind)
    }
}

/// Refuses a method that `Object` has, and that a class cannot override in this way.
pub(crate) fn check_inherited(signature: &Signature) -> Result<(), String> {
    for method in signature.methods() {
        let types = Vec::from_iter(method.passed().map(|(_, parameter)| &parameter.ty));
        let returns = method.returns.as_ref();
        let is_possible = match (method.name.as_str(), &types[..]) {
            ("getClass" | "notify" | "notifyAll", [])
            | ("wait", [] | [Type::Long] | [Type::Long, Type::Int]) => false,
            ("toString", []) => returns == Some(&Type::String),
            ("hashCode", []) => returns == Some(&Type::Int),
            ("finalize", []) => returns.is_none(),
            ("clone", []) => returns.is_some_and(|ty| Java::type_name(ty) == boxed(ty)),
            _ => true,
        };
        if !is_possible {
            return Err(format!("every object already has a method {}", method.name));
        }
    }
    Ok(())
}

fn is_keyword(name: &str) -> bool {
    KEYWORDS.split(' ').any(|keyword| keyword == name)
}

fn parameter(parameter: &Parameter) -> String {
    let suffix = if is_keyword(&parameter.name) { "_" } else { "" };
    format!(
        "{} {}{suffix}",
        Java::type_name(&parameter.ty),
        parameter.name
    )
}

/// Returns the name of a type where it must be that of an object.
fn boxed(ty: &Type) -> String {
    match ty {
        Type::Int => "Integer".to_owned(),
        Type::Long => "Long".to_owned(),
        Type::Double => "Double".to_owned(),
        Type::Bool => "Boolean".to_owned(),
        Type::Char => "Character".to_owned(),
        Type::String => "String".to_owned(),
        Type::Array(item) => format!("{}[]", Java::type_name(item)),
        Type::List(item) => format!("List<{}>", boxed(item)),
        Type::Map(key, value) => format!("Map<{}, {}>", boxed(key), boxed(value)),
        Type::Optional(value) => boxed(value),
        Type::Node(kind) => kind.class().to_owned(),
    }
}
