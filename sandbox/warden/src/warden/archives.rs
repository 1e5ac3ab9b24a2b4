//! Archive of the box that the warden keeps between runs.

use std::io;

use quorun_warden::protocol::Event;

use super::Warden;
use super::out_queue::OUT_HIGH;
use crate::archive::Archive;
use crate::files::ActingAs;
use crate::user::User;

impl Warden {
    pub(super) fn load_archive(&mut self, data: &[u8]) -> io::Result<()> {
        match &mut self.held {
            Some(held) if self.loading => held.append(data),
            _ => {
                self.drop_archive();
                self.loading = true;
                self.held.insert(Archive::new()?).append(data)
            }
        }
    }

    pub(super) fn drop_archive(&mut self) {
        self.held = None;
        self.sending = None;
        self.loading = false;
    }

    /// Makes an archive of the box, as the run asked for.
    pub(super) fn make_archive(&mut self, user: Option<User>, limit: u64) -> io::Result<()> {
        let taken = match ActingAs::new(user) {
            Ok(_acting) => {
                Archive::of(&self.options.work, limit).map_err(|error| error.to_string())
            }
            Err(error) => Err(format!("becoming the job's user: {error}")),
        };
        let (held, refused) = match taken {
            Ok(archive) => (Some(archive), None),
            Err(reason) => (None, Some(reason)),
        };
        self.held = held;
        self.send(&Event::Held { refused })
    }

    /// Sends the archive as fast as the node reads it.
    pub(super) fn send_archive(&mut self) -> io::Result<()> {
        while let Some(sent) = self.sending {
            if self.out.len() > OUT_HIGH {
                break;
            }
            let length = match &self.held {
                Some(held) => held.read_at(&mut self.buffer[..], sent)?,
                None => 0,
            };
            let next = sent + length as u64;
            let last = self.held.as_ref().is_none_or(|held| next >= held.len());
            let data = self.buffer[..length].to_vec();
            self.send(&Event::Archive { data, last })?;
            self.sending = Some(next);
            if last {
                self.drop_archive();
            }
        }
        Ok(())
    }
}
