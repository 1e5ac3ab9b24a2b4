//! The options that only `--each` has.

use std::path::PathBuf;

use quorun_problems::handins::Export;

/// Values of `--export`.
const EXPORTS: [(&str, Export); 5] = [
    ("blackboard", Export::Blackboard),
    ("brightspace", Export::Brightspace),
    ("canvas", Export::Canvas),
    ("moodle", Export::Moodle),
    ("none", Export::None),
];

/// Where a class comes from, and where its results go.
#[derive(clap::Args, Clone, Debug, Default)]
pub struct ClassArgs {
    /// With --each: print CSV for a spreadsheet, with a column for each test
    #[arg(long, requires = "each", conflicts_with = "json")]
    pub csv: bool,
    /// With --each: learning platform that the export comes from [default: detected from the file
    /// names]
    #[arg(long, value_name = "NAME", requires = "each", value_parser = EXPORTS.map(|(name, _)| name))]
    export: Option<String>,
    /// With --each: directory or archive that students begin with. Together with --solution, it
    /// shows the unit tests and their configuration
    #[arg(long, value_name = "PATH", requires = "solution")]
    pub starter: Option<PathBuf>,
    /// With --each: points of a full score [default: the maximum in a grading sheet]
    #[arg(long, value_name = "NUMBER", requires = "each", value_parser = positive)]
    pub points: Option<f64>,
    /// With --each: write a text file for each student into this directory, with the failed tests
    #[arg(long, value_name = "DIR", requires = "each")]
    pub feedback: Option<PathBuf>,
    /// With --each: list of the class, Moodle's grading worksheet or Canvas's gradebook, as CSV.
    /// Students who have handed in nothing get a row too
    #[arg(long, value_name = "FILE", requires = "each")]
    pub roster: Option<PathBuf>,
    /// With --roster: write it to this file with the points filled in, for import
    #[arg(long, value_name = "FILE", requires = "roster")]
    pub gradebook: Option<PathBuf>,
    /// With --roster: its column for the points, such as an assignment in Canvas
    #[arg(long, value_name = "NAME", requires = "roster")]
    pub column: Option<String>,
}

impl ClassArgs {
    pub fn export(&self) -> Option<Export> {
        let mut exports = EXPORTS.into_iter();
        let found = exports.find(|(name, _)| self.export.as_deref() == Some(name));
        found.map(|(_, export)| export)
    }
}

/// Reads a number above 0, with a decimal point or a decimal comma.
pub fn positive(text: &str) -> Result<f64, &'static str> {
    let number = text.trim().replace(',', ".").parse().ok();
    let number = number.filter(|number| (0.01..=1e9).contains(number));
    number.ok_or("it should be a number above 0")
}
