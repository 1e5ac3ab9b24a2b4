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
    /// Parameter of whose nodes the function returns one. The result is that node's `val`, or its
    /// position in a linked list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns_node_of: Option<String>,
    /// Parameter of which the function returns a deep copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns_copy_of: Option<String>,
    /// The function returns how many items of the `result_argument` count.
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
    /// Earlier parameter of whose nodes the argument names one, by its `val`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_of: Option<String>,
    /// Earlier linked list whose tail is linked to the argument's position; -1 for none.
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

/// A signature whose starters are requested.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StartersRequest {
    pub signature: Signature,
    /// Index of the argument whose value after the call is the result, from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result_argument: Option<usize>,
}

/// Starters for the languages of the cluster.
#[derive(Clone, Debug, Default, Deserialize, Serialize, ToSchema)]
pub struct Starters {
    /// Code with which a learner begins, by language.
    pub starters: BTreeMap<String, String>,
    /// Reason why the signature cannot be called, for each of the other languages.
    pub unavailable: BTreeMap<String, String>,
}
