mod restore;
pub mod salvage;
