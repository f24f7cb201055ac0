//! The applet groups, one for each cargo feature.

use isobox_applet::Applet;

/// The groups that this binary was built with, and its own applets.
pub(crate) const GROUPS: &[&[Applet]] = &[
    crate::front::APPLETS,
    #[cfg(feature = "shell")]
    isobox_shell::APPLETS,
    #[cfg(feature = "text")]
    isobox_text::APPLETS,
    #[cfg(feature = "data")]
    isobox_data::APPLETS,
    #[cfg(feature = "awk")]
    isobox_awk::APPLETS,
    #[cfg(feature = "editors")]
    isobox_editors::APPLETS,
    #[cfg(feature = "files")]
    isobox_files::APPLETS,
    #[cfg(feature = "archives")]
    isobox_archives::APPLETS,
    #[cfg(feature = "system")]
    isobox_system::APPLETS,
    #[cfg(feature = "network")]
    isobox_network::APPLETS,
    #[cfg(feature = "disks")]
    isobox_disks::APPLETS,
    #[cfg(feature = "devices")]
    isobox_devices::APPLETS,
    #[cfg(feature = "accounts")]
    isobox_accounts::APPLETS,
    #[cfg(feature = "services")]
    isobox_services::APPLETS,
];
