//! Arguments and values of function tests, with or without a signature.

use bytes::Bytes;
use quorun_model::Calls;
use quorun_text::values::Value;

use crate::interface::Interface;
use crate::signature::{Mismatch, Shape};

/// Maximum size of a case as a harness with a signature reads it, in bytes. It reaches the sandbox in
/// one message.
const MAX_INPUT: usize = 32 << 20;

/// How the cases of a job are validated, and converted for its harness.
#[derive(Clone, Debug)]
pub enum CaseFormat {
    /// Any JSON, which the harness gets as it is.
    Untyped {
        /// Name of the function.
        function: String,
        /// Index of the argument whose value after the call is the result.
        result_argument: Option<usize>,
    },
    /// The types of a signature.
    Typed(Box<Interface>),
}

impl CaseFormat {
    /// Returns the format of these calls, or `None` for assertions.
    ///
    /// # Errors
    /// Returns the first mistake in the signature.
    pub fn of(calls: &Calls) -> Result<Option<Self>, Mismatch> {
        let result_argument = calls.result_argument;
        if let Some(json) = &calls.signature {
            let interface = Interface::parse(json, result_argument)?;
            check_order(&interface, calls)?;
            return Ok(Some(Self::Typed(Box::new(interface))));
        }
        let function = calls.function.clone();
        Ok(function.map(|function| Self::Untyped {
            function,
            result_argument,
        }))
    }

    /// Validates the arguments of a case, and returns what the harness reads.
    ///
    /// # Errors
    /// Returns the first value that is wrong.
    pub fn input(&self, arguments: &[u8]) -> Result<Bytes, Mismatch> {
        match self {
            Self::Untyped {
                result_argument, ..
            } => {
                check_untyped(arguments, *result_argument)
                    .map_err(|error| error.within("arguments"))?;
                Ok(Bytes::copy_from_slice(arguments))
            }
            Self::Typed(interface) => {
                let input = interface.input(arguments)?;
                if input.len() > MAX_INPUT {
                    let message = format!(
                        "should take at most {} MiB with the links of their nodes",
                        MAX_INPUT >> 20
                    );
                    return Err(Mismatch::new(message).within("arguments"));
                }
                Ok(input.into())
            }
        }
    }

    /// Validates those parts of a case that are known.
    ///
    /// # Errors
    /// Returns the first value that is wrong.
    pub fn check(&self, arguments: Option<&[u8]>, returns: Option<&[u8]>) -> Result<(), Mismatch> {
        if let Some(arguments) = arguments {
            self.input(arguments)?;
        }
        match (self, returns) {
            (_, None) => Ok(()),
            (Self::Typed(interface), Some(returns)) => {
                interface.expected(arguments, returns).map(drop)
            }
            (Self::Untyped { .. }, Some(returns)) => Value::parse(returns)
                .map(drop)
                .map_err(|error| Mismatch::new(error).within("returns")),
        }
    }

    /// Returns the signature, if there is one.
    #[must_use]
    pub fn interface(&self) -> Option<&Interface> {
        match self {
            Self::Untyped { .. } => None,
            Self::Typed(interface) => Some(interface),
        }
    }

    /// Returns the message for a program that lacks what the cases call.
    #[must_use]
    pub fn not_callable(&self) -> String {
        let (kind, name) = match self {
            Self::Untyped { function, .. } => ("function", function),
            Self::Typed(interface) => match &**interface {
                Interface::Tables(_) => return "the query cannot be run".to_owned(),
                Interface::Code(signature) => match &signature.shape {
                    Shape::Function(function) => ("function", &function.name),
                    Shape::Class { .. } | Shape::RoundTrip { .. } => ("class", &signature.class),
                },
            },
        };
        format!("the {kind} {name} cannot be called")
    }
}

/// Rejects any order for the calls on an object, with which a stack would pass as a queue.
fn check_order(interface: &Interface, calls: &Calls) -> Result<(), Mismatch> {
    if let Interface::Code(signature) = interface
        && matches!(signature.shape, Shape::Class { .. })
        && calls.unordered_depths().contains(&0)
    {
        let field = if calls.any_order {
            "any_order"
        } else {
            "any_order_depths"
        };
        let message = "would let the calls on an object swap their results; for the lists that methods return, set any_order_depths to [1]";
        return Err(Mismatch::new(message).within(field));
    }
    Ok(())
}

fn check_untyped(arguments: &[u8], result_argument: Option<usize>) -> Result<(), Mismatch> {
    let Value::List(arguments) = Value::parse(arguments).map_err(Mismatch::new)? else {
        return Err(Mismatch::new(
            "should be a list with one item for each parameter",
        ));
    };
    match result_argument {
        Some(index) if index >= arguments.len() => {
            Err(Mismatch::new("is missing, although it is the result_argument").at(index))
        }
        _ => Ok(()),
    }
}
