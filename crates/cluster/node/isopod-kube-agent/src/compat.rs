//! Released functions whose errors are text.

use crate::{Options, describe};

impl Options {
    /// Applies one of the kubelet's flags, given as `NAME=VALUE`. Unknown flags are refused.
    pub fn set_kubelet_flag(&mut self, flag: &str) -> Result<(), String> {
        self.apply_kubelet_flag(flag).map_err(|error| describe(&error))
    }
}
