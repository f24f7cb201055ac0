//! The choices in which extracting programs differ.

/// Options for an [`Extractor`](crate::Extractor). The default is that of an unprivileged `tar x`,
/// except that nothing but the files' data and permissions is restored.
#[derive(Debug, Clone, Copy, Default)]
pub struct Policy {
    /// Handling of a file that exists.
    pub existing: Existing,
    /// Handling of a directory in the place of a non-directory, and the reverse.
    pub type_conflict: TypeConflict,
    /// Owner of new files.
    pub owner: Owner,
    /// Handling of parent directories that do not exist.
    pub parents: Parents,
    /// Set modes exactly as in the archive; otherwise without special bits and less `umask`.
    pub permissions: bool,
    /// The process's umask.
    pub umask: u32,
    /// Restore times.
    pub times: bool,
    /// Restore extended attributes. A failure is a warning.
    pub xattrs: bool,
    /// Also restore overlayfs' attributes, which could redirect the directories of a layer.
    pub overlay_xattrs: bool,
    /// Leave the attributes of existing directories alone.
    pub keep_directories: bool,
    /// Let an existing symbolic link to a directory stand for that directory, as `/bin` often does.
    pub keep_directory_symlinks: bool,
    /// Create absolute symbolic links and those with `..` last, so that no entry goes through them.
    pub delay_symlinks: bool,
    /// Warn about a device that the process may not create, instead of failing.
    pub skip_devices: bool,
    /// The tree has no set-group-ID directory and no default ACL, and `umask` is accurate, so that
    /// `chown` and `chmod` calls that would change nothing can be left out.
    pub pristine: bool,
}

/// Handling of a file that exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Existing {
    /// Remove it first.
    #[default]
    Replace,
    /// Truncate and rewrite it.
    Overwrite,
    /// Keep it and fail.
    Refuse,
    /// Keep it.
    Skip,
    /// Keep it unless it is older.
    KeepNewer,
}

/// Handling of a directory in the place of a non-directory, and the reverse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TypeConflict {
    /// Replace non-directories and empty directories.
    #[default]
    ReplaceEmpty,
    /// Replace whole trees too.
    ReplaceTree,
    /// Fail.
    Refuse,
}

/// Owner of new files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Owner {
    /// The extracting user.
    #[default]
    Process,
    /// The ids in each entry.
    Archive,
    /// This user and group id.
    Fixed(u32, u32),
}

/// Handling of parent directories that do not exist.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Parents {
    /// Create them as `mkdir -p` does.
    #[default]
    Create,
    /// Create them as if the archive listed them with mode 0755, owner 0 and time 0.
    Implicit,
    /// Fail.
    Refuse,
}
