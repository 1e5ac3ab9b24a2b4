//! Signatures of function tests, and the starters that follow from them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::bounded::BoundedVec;

/// A list in a signature. This bound protects the parser, and validation has lower ones.
pub type Items<T> = BoundedVec<T, 256>;

/// Names and types of what the test cases call. A function has `name`, `parameters` and `returns`.
/// A class has `class`, `constructor` and `methods`. An SQL problem has `tables` and `columns`.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Signature {
    /// Name of the function, such as `twoSum`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Parameters of the function.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Parameter>>)]
    pub parameters: Option<Items<Parameter>>,
    /// Type of the returned value; `void` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns: Option<String>,
    /// For a function that returns a node: the parameter that contains this node. The result is the
    /// node's `val`, or its position in a linked list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns_node_of: Option<String>,
    /// Parameter of which the function returns a deep copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns_copy_of: Option<String>,
    /// True if the function returns a length, and only that many items of the `result_argument` are
    /// compared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub returns_length: bool,
    /// Name of the class; `Solution` by default for a function.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// Parameters of the class's constructor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Parameter>>)]
    pub constructor: Option<Items<Parameter>>,
    /// Methods of the class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Method>>)]
    pub methods: Option<Items<Method>>,
    /// The first of two methods encodes the argument as a string, and the second decodes it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub round_trip: bool,
    /// Tables of an SQL problem. Each argument of a case has the rows of one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Table>>)]
    pub tables: Option<Items<Table>>,
    /// Columns of the query's result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Column>>)]
    pub columns: Option<Items<Column>>,
}

/// A parameter of a function, a constructor or a method.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SignatureParameter)]
pub struct Parameter {
    pub name: String,
    /// `int`, `long`, `double`, `bool`, `char`, `string`, `ListNode`, `TreeNode`, `RandomNode`,
    /// `NaryNode`, `GraphNode`, `NextTreeNode`, `T[]`, `list<T>`, `map<K,V>` or `T?`.
    #[serde(rename = "type")]
    pub kind: String,
    /// For an argument that refers to a node by its `val`: the earlier parameter that contains this
    /// node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_of: Option<String>,
    /// For a linked list with a cycle: the earlier parameter with that list. The argument is the
    /// position to which its tail links, or -1 for no cycle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tail_of: Option<String>,
    /// Whether the function gets the argument; true by default, except with `tail_of`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub passed: Option<bool>,
}

/// A method of a class.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SignatureMethod)]
pub struct Method {
    pub name: String,
    /// Parameters of the method.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Parameter>>)]
    pub parameters: Option<Items<Parameter>>,
    /// Type of the returned value; `void` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns: Option<String>,
}

/// A table of an SQL problem.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SignatureTable)]
pub struct Table {
    pub name: String,
    #[schema(value_type = Vec<Column>)]
    pub columns: Items<Column>,
}

/// A column of a table or of a query's result.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SignatureColumn)]
pub struct Column {
    pub name: String,
    /// `int`, `long`, `double`, `bool`, `string`, `date` or `datetime`.
    #[serde(rename = "type")]
    pub kind: String,
}

/// A signature to generate starter code for.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartersRequest {
    pub signature: Signature,
    /// For functions that modify an argument in place: zero-based index of the argument that holds
    /// the result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result_argument: Option<usize>,
}

/// Starters for the languages of the cluster.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Starters {
    /// Starter code, by language.
    pub starters: BTreeMap<String, String>,
    /// Reason why the signature cannot be called, for each of the other languages.
    pub unavailable: BTreeMap<String, String>,
}
