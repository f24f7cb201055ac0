//! Progress reports, and the one question that an executor asks.

use isopod_compose::Condition;

/// The receiver of an executor's progress.
pub trait Reporter: Sync {
    /// Receives an event.
    fn report(&self, event: Event<'_>);

    /// Decides whether to delete and recreate a volume whose definition has changed.
    fn confirm_volume_recreation(&self, _name: &str) -> bool {
        false
    }
}

/// A progress event.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// The named object has reached a status.
    Status(Object, &'a str, Status),
    /// The named container does not meet a condition yet.
    Waiting(&'a str, Condition),
    /// A problem that does not stop the operation.
    Warning(&'a str),
    /// A note on what `watch` does.
    Watch(&'a str),
    /// Output of a lifecycle hook.
    Output(&'a [u8]),
}

impl Event<'_> {
    /// Returns the event as docker compose prints it, with its line feed.
    #[must_use]
    pub fn text(self) -> Vec<u8> {
        let line = match self {
            Self::Warning(message) => format!("warning: {message}"),
            Self::Status(object, name, Status::Restarted) => format!(" {object:?} {name} Started"),
            Self::Status(object, name, status) => format!(" {object:?} {name} {status:?}"),
            Self::Waiting(name, condition) => {
                let until = match condition {
                    Condition::Started => "ready",
                    Condition::Healthy => "healthy",
                    Condition::Completed => "completed",
                };
                format!(" Container {name} Waiting until {until}")
            }
            Self::Watch(message) => format!(" {message}"),
            Self::Output(bytes) => return bytes.to_vec(),
        };
        (line + "\n").into_bytes()
    }
}

/// A kind of engine object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Object {
    /// A container.
    Container,
    /// A network.
    Network,
    /// A volume.
    Volume,
    /// An image.
    Image,
}

/// The status of an object. `Debug` gives the word that docker compose prints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// The image is being built.
    Building,
    /// The image is being pulled.
    Pulling,
    /// The object was created.
    Created,
    /// The container was replaced.
    Recreated,
    /// The container was started.
    Started,
    /// The container was restarted. It is printed as `Started`, after `Restarting`.
    Restarted,
    /// The awaited container is running, and has no health check.
    Running,
    /// The awaited container is healthy.
    Healthy,
    /// The awaited container has exited with code 0.
    Exited,
    /// The container was stopped.
    Stopped,
    /// The object was removed.
    Removed,
    /// The image was built.
    Built,
    /// The container is being restarted.
    Restarting,
    /// The image was pulled.
    Pulled,
}
