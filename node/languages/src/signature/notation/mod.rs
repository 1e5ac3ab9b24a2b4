//! The notation in which test cases write linked nodes.
//!
//! | kind | example | meaning |
//! | --- | --- | --- |
//! | `ListNode` | `[1,2]` | the values |
//! | `RandomNode` | `[[7,null],[8,0]]` | each value, and the position to which its node points |
//! | `TreeNode` | `[1,null,2]` | level by level, with null for a missing child |
//! | `NaryNode` | `[1,null,2,3,null,4]` | level by level, with null behind each group of siblings |
//! | `GraphNode` | `[[2],[1]]` | the neighbours of the nodes 1, 2 and so on |
//! | `NextTreeNode` | `[1,"#",2,3,"#"]` | a result: each level along `next`; else as `TreeNode` |
//!
//! Nothing here recurses, because a tree can be as deep as it has nodes.

mod read;
mod write;

pub(super) use self::read::read;
pub(super) use self::write::{END_OF_LEVEL, Writer};
