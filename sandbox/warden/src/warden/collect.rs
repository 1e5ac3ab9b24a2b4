//! Files that the node wants after a run.

use std::collections::BTreeSet;
use std::io;
use std::os::fd::OwnedFd;

use quorun_warden::protocol::{self, Collect, Event, MAX_OUTPUT};
use rustix::io::Errno;

use super::Warden;
use crate::files::{self, ActingAs};
use crate::pattern;

impl Warden {
    /// Sends the files that the run asked for. Processes may be left, in a series or if they
    /// could not be killed. Each file is read as it is, as far as the read succeeds.
    pub(super) fn send_files(&mut self) -> io::Result<()> {
        let Some(job) = &mut self.job else {
            return Ok(());
        };
        let mut collect = std::mem::take(&mut job.collect);
        let before = std::mem::take(&mut job.before);
        if collect.names.is_empty() {
            return Ok(());
        }
        let acting =
            ActingAs::new(job.user).map_err(|error| format!("becoming the job's user: {error}"));
        let names = std::mem::take(&mut collect.names);
        let mut sent = BTreeSet::new();
        for (index, name) in (0..).zip(&names) {
            let opened = match &acting {
                Ok(_) => files::open(&self.options.work, name),
                Err(error) => Err(error.clone()),
            };
            if opened.is_ok() || acting.is_err() || !protocol::is_pattern(name) {
                self.send_file((index, None), opened, &mut collect)?;
                continue;
            }
            let mut found = pattern::find(&self.options.work, name);
            found.retain(|name, version| before.get(name) != Some(version));
            if found.is_empty() {
                let none = Err("no file has such a name".to_owned());
                self.send_file((index, None), none, &mut collect)?;
            }
            found.retain(|name, _| !sent.contains(name) && !names.contains(name));
            let more = found.len().saturating_sub(protocol::MAX_FOUND - sent.len());
            for name in found.into_keys().take(protocol::MAX_FOUND - sent.len()) {
                let opened = files::open(&self.options.work, &name);
                self.send_file((index, Some(&name)), opened, &mut collect)?;
                sent.insert(name);
            }
            if more > 0 {
                let most = protocol::MAX_FOUND;
                let reason = format!("{more} more files have such a name; at most {most} are sent");
                self.send_file((index, None), Err(reason), &mut collect)?;
            }
        }
        drop(acting);
        Ok(())
    }

    /// Sends a file in parts, up to the remaining size limits, or the reason why it cannot be read.
    fn send_file(
        &mut self,
        (index, found): (u32, Option<&String>),
        opened: Result<(OwnedFd, u64), String>,
        collect: &mut Collect,
    ) -> io::Result<()> {
        let part = |size, data: &[u8]| Event::File {
            index,
            found: found.cloned(),
            size,
            data: data.to_vec(),
        };
        let (file, size) = match opened {
            Ok(opened) => opened,
            Err(reason) => return self.send(&part(Err(reason), &[])),
        };
        let whole = collect.sends_whole(size);
        let mut rest = if whole {
            collect.whole_bytes -= size;
            collect.bytes = 0;
            size
        } else {
            collect.bytes
        };
        let mut offset = 0;
        loop {
            let length = MAX_OUTPUT.min(usize::try_from(rest).unwrap_or(MAX_OUTPUT));
            let read = match rustix::io::pread(&file, &mut self.buffer[..length], offset) {
                Ok(read) => read,
                Err(Errno::INTR) => continue,
                Err(error) => return self.send(&part(Err(error.to_string()), &[])),
            };
            // The first part is sent even if it is empty, because it also says that the file
            // exists.
            if read > 0 || offset == 0 {
                let part = part(Ok(size), &self.buffer[..read]);
                self.send(&part)?;
                self.out.wait_for_room()?;
            }
            rest -= read as u64;
            if !whole {
                collect.bytes = rest;
            }
            offset += read as u64;
            if read == 0 {
                return Ok(());
            }
        }
    }
}
