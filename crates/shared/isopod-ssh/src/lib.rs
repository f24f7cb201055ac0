//! An SSH client: commands, terminals and file copies.
