//! The pauses between the cases of a [series](quorun_warden::protocol::series).

use std::io;

use quorun_warden::protocol::{Collect, End, Event, LimitHit, Report, Stream};

use super::{Job, Warden};
use crate::files::{self, ActingAs};
use crate::series::Series;

/// Number of reads that empty the largest pipe. A program that goes on printing must not hold the
/// warden up.
const READS_PER_PIPE: usize = 16;

impl Warden {
    /// Creates the files of the job's series, if it is to have one.
    pub(super) fn create_series(&mut self) -> io::Result<()> {
        if let Some(job) = &mut self.job
            && let Some(input) = job.first_input.take()
        {
            let _acting = ActingAs::new(job.user)?;
            let work = &self.options.work;
            let series = Series::create(work, &self.directories, &job.collect.names, &input)?;
            job.series = Some(series);
        }
        Ok(())
    }

    /// Ends a case at the signal of its program, which stays for the next one.
    pub(super) fn end_case(&mut self) -> io::Result<()> {
        let Some(Job {
            series: Some(series),
            active: Some(active),
            ..
        }) = &mut self.job
        else {
            return Ok(());
        };
        let Some(child_kb) = series.take_end() else {
            return Ok(());
        };
        if active.is_ending() {
            return Ok(());
        }

        // The answer is taken before the time, so that all work on it counts.
        self.forward_output(Stream::Stdout, READS_PER_PIPE)?;
        self.forward_output(Stream::Stderr, READS_PER_PIPE)?;
        self.send_files()?;
        let Some(active) = self.job.as_mut().and_then(|job| job.active.as_mut()) else {
            return Ok(());
        };
        let (report, is_process_fit) = active.pause(child_kb, &self.meters);
        self.pause(report, is_process_fit)
    }

    /// Reports a case, and waits for the node.
    pub(super) fn pause(&mut self, report: Report, is_process_fit: bool) -> io::Result<()> {
        let Some(job) = &mut self.job else {
            return Ok(());
        };
        job.is_paused = true;
        let acting = ActingAs::new(job.user)?;
        let can_resume = is_process_fit && job.series.as_ref().is_some_and(Series::has_same_files);
        drop(acting);
        self.send(&Event::Paused { report, can_resume })
    }

    /// Begins the next case.
    pub(super) fn resume(&mut self, input: Vec<u8>, collect: Collect) -> io::Result<()> {
        let job = self.job.as_mut().filter(|job| job.is_paused);
        let Some(job) = job else {
            return Err(io::Error::other("told to resume a run that is not paused"));
        };
        let Some(series) = &mut job.series else {
            return Ok(());
        };
        job.is_paused = false;
        job.collect = collect;

        if let Err(error) = series.prepare_case(&input) {
            self.end_all()?;
            return self.reject_files(files::write_error("stdin", &error));
        }
        // The measured memory of a new process includes what it inherits.
        drop(input);
        let Some(active) = &mut job.active else {
            return self.start_program();
        };
        active.resume();
        series.wake_program();
        Ok(())
    }

    /// Ends a run during a pause.
    pub(super) fn end_series(&mut self) -> io::Result<()> {
        let mut report = Report::default();
        if let Some(active) = self.job.as_mut().and_then(|job| job.active.take()) {
            active.end_first_process()?;
            report = active.report(&self.meters);
            if !self.meters.only_templates_left() {
                self.end_all()?;
            }
        }
        if report.limit != Some(LimitHit::Memory) {
            report.limit = Some(LimitHit::Cancelled);
        }
        self.finish(End::Ran(report))
    }
}
