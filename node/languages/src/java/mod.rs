//! Java.

mod layout;

use crate::family::Support;
use crate::plan::Plan;

pub(crate) struct Java;

impl Support for Java {
    fn arrange(&self, plan: &mut Plan) {
        layout::arrange(plan);
    }
}
