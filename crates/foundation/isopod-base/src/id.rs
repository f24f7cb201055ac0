//! Random identifiers.

/// Number of hexadecimal digits of a full identifier.
pub const FULL_LENGTH: usize = 64;

/// Fresh bytes from the kernel.
pub fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    fill(&mut bytes);
    bytes
}

/// A new identifier of 64 hexadecimal digits.
///
/// One whose first twelve digits are all decimal is not given out: they would be taken for a
/// number where a short identifier is used as a host name.
#[must_use]
pub fn full() -> String {
    loop {
        let id = crate::hex::encode(random_bytes::<{ FULL_LENGTH / 2 }>());
        if !id.bytes().take(12).all(|b| b.is_ascii_digit()) {
            return id;
        }
    }
}

/// The system call alone: in a static binary, the crate `getrandom` would need `/dev`.
#[cfg(target_os = "linux")]
fn fill(bytes: &mut [u8]) {
    use rustix::rand::{GetRandomFlags, getrandom};

    let mut filled = 0;
    while filled < bytes.len() {
        match getrandom(&mut bytes[filled..], GetRandomFlags::empty()) {
            Ok(count) => filled += count,
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => panic!("the kernel has no random bytes: {error}"),
        }
    }
}

#[cfg(not(target_os = "linux"))]
fn fill(bytes: &mut [u8]) {
    getrandom::fill(bytes).expect("the system has random bytes");
}

#[cfg(test)]
mod tests {
    #[test]
    fn identifiers_are_long_and_different() {
        let a = super::full();
        let b = super::full();
        assert_eq!(a.len(), super::FULL_LENGTH);
        assert_ne!(a, b);
    }
}
