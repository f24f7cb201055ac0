//! The command lines of isopod host and ignition.
