//! The judge's input: a program with its tests, and all that they need on this node.

use quorun_languages::Plan;
use quorun_model::job;
use quorun_model::job::{JobId, JobSpec};
use quorun_model::language::Language;
use quorun_sandbox::attempt::files::JobFiles;
use quorun_sandbox::containers::JobLayer;
use quorun_sandbox::own_images::is_layer;
use quorun_sandbox::warden_client::Network;

use super::work::Work;

/// The program of a job in one attempt, or an auxiliary program, such as its checker.
#[derive(Clone, Debug)]
pub struct Task {
    /// Id of the job.
    pub job: JobId,
    /// Number of the attempt, or 0 for an auxiliary program.
    pub attempt: u32,
    /// The job's language, as this node defines it.
    pub language: Language,
    /// The job as submitted.
    pub spec: JobSpec,
    /// Kind of the work: [`Work::of`] that submission.
    pub work: Work,
    /// Language of the checker, if that is a program.
    pub checker: Option<Language>,
    /// Language of the grader, if there is one.
    pub grader: Option<Box<Language>>,
    /// Language of the model solution, if there is one.
    pub solution: Option<Box<Language>>,
    /// Stored files that the job can refer to.
    pub files: JobFiles,
    /// Network of the job's compiler and program, if they have one.
    pub network: Option<Network>,
}

impl Task {
    /// Moves the task from an environment's image to its layer. A checker or a grader whose language
    /// has another image stays there, because the environment may lack its compiler.
    pub fn enter(&mut self, layer: &JobLayer) {
        let judges = self.checker.iter_mut().chain(self.grader.as_deref_mut());
        for language in judges.filter(|judge| judge.image == self.language.image) {
            layer.adapt(language);
        }
        if let Some(language) = &mut self.solution {
            layer.adapt(language);
        }
        layer.adapt(&mut self.language);
    }

    /// Returns a copy of the task's files and commands.
    pub(crate) fn plan(&self) -> Plan {
        Plan {
            language: self.language.clone(),
            spec: self.spec.clone(),
        }
    }

    /// Returns the same attempt with other files and commands.
    pub(crate) fn with_plan(&self, plan: Plan) -> Self {
        Self {
            job: self.job,
            attempt: self.attempt,
            language: plan.language,
            work: Work::of(&plan.spec),
            spec: plan.spec,
            checker: self.checker.clone(),
            grader: self.grader.clone(),
            solution: self.solution.clone(),
            files: self.files.clone(),
            network: self.network.clone(),
        }
    }

    /// Changes the task's files and commands, and returns the result of `change`.
    pub(crate) fn rewrite<T>(&mut self, change: impl FnOnce(&mut Plan) -> T) -> T {
        let mut plan = Plan {
            language: self.language.clone(),
            spec: std::mem::take(&mut self.spec),
        };
        let result = change(&mut plan);
        self.language = plan.language;
        self.spec = plan.spec;
        result
    }

    /// Returns the task with its sources where the compiler looks for them.
    pub(crate) fn arranged(mut self) -> Self {
        self.rewrite(Plan::arrange);
        self
    }

    /// Returns a program that judges this task as a task of its own.
    pub(crate) fn of_judge(&self, program: &job::CheckerProgram, language: Language) -> Self {
        let spec = JobSpec {
            files: program.files.clone(),
            entrypoint: program.entrypoint.clone(),
            args: program.args.clone(),
            limits: program.limits,
            ..JobSpec::default()
        };
        let mut task = self.auxiliary(language, spec);
        task.spec.language.clone_from(&program.language);
        task
    }

    /// Returns a task that runs another program on behalf of this one.
    pub(crate) fn auxiliary(&self, language: Language, spec: JobSpec) -> Self {
        Self {
            job: self.job,
            attempt: 0,
            work: Work::of(&spec),
            spec: JobSpec {
                language: language.name.clone(),
                isolation_key: self.spec.isolation_key.clone(),
                owner: self.spec.owner.clone(),
                ..spec
            },
            language,
            checker: None,
            grader: None,
            solution: None,
            files: self.files.clone(),
            network: None,
        }
    }

    /// Returns whether the task runs on behalf of another one.
    pub(crate) const fn is_auxiliary(&self) -> bool {
        self.attempt == 0
    }

    /// Returns whether the task runs on the files of an environment, whose tools are not trusted.
    pub(crate) fn is_in_environment(&self) -> bool {
        is_layer(&self.language.image)
    }

    /// Returns whether clients may follow the program's output while it runs. The output of test
    /// cases and checkers is not shown.
    pub(crate) fn is_watched(&self) -> bool {
        !self.is_auxiliary() && !matches!(self.work, Work::Cases(_)) && !self.spec.buffered
    }

    /// Returns the names of the files to collect from the box. A job with test cases has none,
    /// because each case has its own box.
    pub(crate) fn outputs(&self) -> &[String] {
        match self.work {
            Work::Cases(_) => &[],
            _ => &self.spec.outputs,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeMap;

    use quorun_model::job::StepLimits;

    use super::*;

    /// Returns a task in C.
    pub(crate) fn task(limits: job::Limits) -> Task {
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        Task {
            job: JobId::from_slice(&[0; 16]).unwrap(),
            attempt: 1,
            work: Work::Plain,
            language: Language {
                name: "c".into(),
                aliases: Vec::new(),
                title: "C".into(),
                image: "image:1".into(),
                source: "main.c".into(),
                compile: Some(words(&["cc", "{source}"])),
                run: words(&["./a.out"]),
                env: BTreeMap::new(),
                zygote: BTreeMap::new(),
                preload: Vec::new(),
                extensions: Vec::new(),
                limits,
                compile_limits: StepLimits {
                    cpu_ms: 10_000,
                    wall_ms: 15_000,
                },
                example: String::new(),
                version_command: None,
                requires: Vec::new(),
                network: Vec::new(),
            },
            spec: JobSpec {
                language: "c".into(),
                definition: None,
                files: Vec::new(),
                entrypoint: "main.c".into(),
                args: Vec::new(),
                env: BTreeMap::new(),
                limits,
                labels: Vec::new(),
                retention_ms: 0,
                max_attempts: 3,
                isolation_key: None,
                owner: None,
                tests: Vec::new(),
                interactive: false,
                terminal: None,
                stop_on_failure: false,
                ..JobSpec::default()
            },
            checker: None,
            grader: None,
            solution: None,
            files: JobFiles::default(),
            network: None,
        }
    }
}
