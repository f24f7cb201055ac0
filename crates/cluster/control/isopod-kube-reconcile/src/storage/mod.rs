//! The controllers of persistent volumes.

pub(crate) mod attachment;
pub(crate) mod attribute_classes;
pub(crate) mod binding;
pub(crate) mod claims;
