//! The messages and stubs that the build makes of `proto/`.

#![expect(missing_docs, clippy::all, reason = "generated from proto/, which has the comments")]
#![allow(unreachable_pub, reason = "generated")]

mod packages {
    include!(concat!(env!("OUT_DIR"), "/packages.rs"));
}

pub use packages::common;
pub use packages::containerd::services::content::v1 as content;
pub use packages::moby::buildkit::secrets::v1 as secrets;
pub use packages::moby::buildkit::v1 as control;
pub use packages::moby::buildkit::v1::frontend as gateway;
pub use packages::moby::buildkit::v1::sourcepolicy::policysession as policy;
pub use packages::moby::filesync::v1 as session;
pub use packages::moby::sshforward::v1 as ssh;
pub use packages::moby::upload::v1 as upload;
