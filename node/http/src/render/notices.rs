//! Notices of a job, and its reason for waiting.

use quorun_api::job::{Notice, Waiting};
use quorun_api::words::{NoticeKind, WaitingKind};
use quorun_engine::jobs::Details;
use quorun_model as model;
use quorun_model::Resource;

/// Returns a notice with its kind, its data and its text.
pub fn notice(notice: &model::Notice) -> Notice {
    let without_data = |kind| Notice {
        count: None,
        image: None,
        kind,
        library: None,
        text: notice.to_string(),
        wanted_image: None,
    };
    match notice {
        model::Notice::ImageReplaced { wanted, used } => Notice {
            image: Some(used.clone()),
            wanted_image: Some(wanted.clone()),
            ..without_data(NoticeKind::ImageReplaced)
        },
        model::Notice::EnvironmentOutdated { image } => Notice {
            image: Some(image.clone()),
            ..without_data(NoticeKind::EnvironmentOutdated)
        },
        model::Notice::OutputLost => without_data(NoticeKind::OutputLost),
        model::Notice::ClientLeft => without_data(NoticeKind::ClientLeft),
        model::Notice::TotalUnverified => without_data(NoticeKind::TotalUnverified),
        model::Notice::TestsMissing { count } => Notice {
            count: Some(*count),
            ..without_data(NoticeKind::TestsMissing)
        },
        model::Notice::TestsUnknown { count } => Notice {
            count: Some(*count),
            ..without_data(NoticeKind::TestsUnknown)
        },
        model::Notice::CasesUnchecked { count } => Notice {
            count: Some(*count),
            ..without_data(NoticeKind::CasesUnchecked)
        },
        model::Notice::CheckpointsDropped { count } => Notice {
            count: Some(*count),
            ..without_data(NoticeKind::CheckpointsDropped)
        },
    }
}

/// Returns a session's loss as clients see it.
pub fn loss(loss: quorun_sessions::Loss) -> quorun_api::session::Loss {
    use quorun_api::words::LossKind as Word;
    use quorun_sessions::LossKind;

    let kind = match loss.kind {
        LossKind::VariablesChanged => Word::VariablesChanged,
        LossKind::ImageChanged => Word::ImageChanged,
        LossKind::ContainerEnded => Word::ContainerEnded,
        LossKind::FilesMissing => Word::FilesMissing,
        LossKind::FoldersInLayer => Word::FoldersInLayer,
        LossKind::EarlierAttempt => Word::EarlierAttempt,
        LossKind::EntrypointRepeated => Word::EntrypointRepeated,
        LossKind::LongPathsNotSaved => Word::LongPathsNotSaved,
        LossKind::VariablesNotSaved => Word::VariablesNotSaved,
        LossKind::ResultsNotSaved => Word::ResultsNotSaved,
        LossKind::StateNotSaved => Word::StateNotSaved,
    };
    quorun_api::session::Loss {
        kind,
        text: loss.text,
    }
}

/// Returns the notice of a job whose program has failed to import a library.
pub fn missing_library(details: &Details) -> Option<Notice> {
    let library = details.missing_library()?;
    Some(Notice {
        count: None,
        image: None,
        kind: NoticeKind::LibraryMissing,
        text: format!(
            "the program imports {library}, which is neither installed nor among its files"
        ),
        library: Some(library),
        wanted_image: None,
    })
}

/// Returns why a job waits, unless it only waits for its turn.
pub fn waiting(details: &Details) -> Option<Waiting> {
    if let Some(resource) = &details.awaited {
        return Some(waiting_for_resource(resource));
    }
    if let Some(failure) = &details.job.storage_wait {
        let text = format!("the file storage: {failure}");
        return Some(waiting_without_data(WaitingKind::FileStorage, text));
    }
    let text = details.waits.as_ref()?.waiting_for.clone()?;
    Some(waiting_without_data(WaitingKind::Node, text))
}

/// Returns the reason of a job that waits for a resource.
pub fn waiting_for_resource(resource: &Resource) -> Waiting {
    let text = resource.to_string();
    match resource {
        Resource::Image(image) => Waiting {
            image: Some(image.clone()),
            ..waiting_without_data(WaitingKind::Image, text)
        },
        Resource::SessionMemory(node) => Waiting {
            node: Some(*node),
            ..waiting_without_data(WaitingKind::SessionMemory, text)
        },
    }
}

const fn waiting_without_data(kind: WaitingKind, text: String) -> Waiting {
    Waiting {
        image: None,
        kind,
        node: None,
        text,
    }
}
