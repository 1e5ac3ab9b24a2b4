//! Random numbers: from the seed in a simulation, from the system otherwise.

use rand::{Rng as _, TryRng};

use quorun_storage::simulation::random;

/// Random number generator for openraft.
pub(crate) struct SimulationRng;

impl TryRng for SimulationRng {
    type Error = !;

    fn try_next_u32(&mut self) -> Result<u32, !> {
        Ok(random(|rng| rng.next_u32()).unwrap_or_else(|| rand::rng().next_u32()))
    }

    fn try_next_u64(&mut self) -> Result<u64, !> {
        Ok(random(|rng| rng.next_u64()).unwrap_or_else(|| rand::rng().next_u64()))
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), !> {
        if random(|rng| rng.fill_bytes(bytes)).is_none() {
            rand::rng().fill_bytes(bytes);
        }
        Ok(())
    }
}
