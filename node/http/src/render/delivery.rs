//! Representation of a callback's delivery.

use quorun_api::job;
use quorun_model::Delivery;

use super::values::{delivery_state, time};

/// Returns the representation of a delivery. [`Delivery`] has neither the headers nor the secret.
pub fn show(delivery: &Delivery) -> job::Delivery {
    let attempts = delivery.attempts.iter();
    job::Delivery {
        attempts: attempts
            .map(|attempt| job::DeliveryAttempt {
                at: Some(time(attempt.at_ms)),
                error: attempt.error.clone(),
                status: attempt.status,
            })
            .collect(),
        next_attempt_at: delivery.due_ms.map(time),
        state: delivery_state(delivery.state),
        url: delivery.url.clone(),
    }
}
