//! The two meanings of the field `signature`, behind one type for the engine and the judge.

use quorun_model::Language;

use crate::family::Family;
use crate::plan::Plan;
use crate::refusal::Refusal;
use crate::signature::{Mismatch, Signature};
use crate::support::Typed;
use crate::tables::Tables;

/// What a program is given, and what it must give back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interface {
    /// A function or a class.
    Code(Signature),
    /// The tables of an SQL problem.
    Tables(Tables),
}

impl Interface {
    /// Reads the fields `signature` and `result_argument` of a job.
    ///
    /// # Errors
    /// Returns the first field that is wrong.
    pub fn parse(json: &str, result_argument: Option<usize>) -> Result<Self, Mismatch> {
        match Tables::parse(json, result_argument)? {
            Some(tables) => Ok(Self::Tables(tables)),
            None => Signature::parse(json, result_argument).map(Self::Code),
        }
    }

    /// Validates the arguments of a case, and returns what the harness reads.
    ///
    /// # Errors
    /// Returns the first value that is wrong.
    pub fn input(&self, arguments: &[u8]) -> Result<String, Mismatch> {
        match self {
            Self::Code(signature) => signature.input(arguments),
            Self::Tables(tables) => tables.input(arguments),
        }
    }

    /// Validates the expected value of a case, and returns the form in which it is compared.
    ///
    /// # Errors
    /// Returns the first value that is wrong.
    pub fn expected(&self, arguments: Option<&[u8]>, returns: &[u8]) -> Result<String, Mismatch> {
        match self {
            Self::Code(signature) => signature.expected(arguments, returns),
            Self::Tables(tables) => tables.expected(returns),
        }
    }

    /// Converts a record, without its `=`, to the notation of the cases.
    ///
    /// # Errors
    /// Returns why the program's answer is wrong. This can quote data of a hidden case.
    pub fn result(&self, arguments: &[u8], record: &[u8]) -> Result<String, Mismatch> {
        match self {
            Self::Code(signature) => signature.result(arguments, record),
            Self::Tables(tables) => tables.result(record),
        }
    }

    /// Returns one name for each argument of a case.
    #[must_use]
    pub fn argument_names(&self) -> Vec<&str> {
        match self {
            Self::Code(signature) => signature.argument_names(),
            Self::Tables(tables) => tables.names(),
        }
    }

    /// Returns how many times a record can be as large as its case's arguments and expected value.
    #[must_use]
    pub fn record_growth(&self) -> u64 {
        match self {
            Self::Code(signature) => signature.record_growth(),
            Self::Tables(_) => Tables::RECORD_GROWTH,
        }
    }

    /// Returns the code with which a learner begins.
    ///
    /// # Errors
    /// Returns the reason why the problem cannot be solved in this language.
    pub fn starter(&self, language: &Language) -> Result<String, Refusal> {
        match self {
            Self::Code(signature) => Ok(typed(language, signature)?.starter(signature)),
            Self::Tables(tables) => tables.starter(language),
        }
    }

    /// Lets a plan start the harness.
    ///
    /// # Errors
    /// Returns the reason why the job cannot be run.
    pub fn install(&self, plan: &mut Plan) -> Result<(), Refusal> {
        match self {
            Self::Code(signature) => typed(&plan.language, signature)?.install(plan, signature),
            Self::Tables(tables) => tables.install(plan),
        }
    }
}

fn typed(language: &Language, signature: &Signature) -> Result<&'static dyn Typed, Refusal> {
    let typed = Family::of(language)
        .and_then(|family| family.support().typed(language))
        .ok_or_else(|| Refusal::NoSignatures(language.name.clone()))?;
    match typed.check(signature) {
        Ok(()) => Ok(typed),
        Err(reason) => Err(Refusal::Inexpressible(language.name.clone(), reason)),
    }
}
