//! The packet of NTP (RFC 5905), and what an exchange says of the clock.

use isobox_applet::time::now;

/// Seconds from 1900 to 1970.
const EPOCHS: i64 = 2_208_988_800;
pub(super) const LENGTH: usize = 48;
const VERSION: u8 = 4;
const CLIENT: u8 = 3;
const SERVER: u8 = 4;

/// Nanoseconds since 1970.
pub(super) fn clock() -> i64 {
    let (seconds, nanoseconds) = now();
    seconds * 1_000_000_000 + i64::from(nanoseconds)
}

/// As the packet has it: seconds since 1900, and their 2^32nd parts.
fn stamp(nanoseconds: i64) -> [u8; 8] {
    let seconds = nanoseconds.div_euclid(1_000_000_000) + EPOCHS;
    let part = (nanoseconds.rem_euclid(1_000_000_000) << 32) / 1_000_000_000;
    ((seconds as u32 as u64) << 32 | part as u64).to_be_bytes()
}

/// The first era ends in 2036: times before 1968 are those of the second.
fn unstamp(bytes: &[u8]) -> Option<i64> {
    let stamp = u64::from_be_bytes(bytes.try_into().ok()?);
    let mut seconds = (stamp >> 32) as i64;
    if seconds < 1 << 31 {
        seconds += 1 << 32;
    }
    let part = ((stamp & 0xffff_ffff) * 1_000_000_000) >> 32;
    Some((seconds - EPOCHS) * 1_000_000_000 + part as i64)
}

/// A question. Instead of our time it has a random number, which only who got it can return.
pub(super) fn question(cookie: [u8; 8]) -> [u8; LENGTH] {
    let mut packet = [0; LENGTH];
    packet[0] = VERSION << 3 | CLIENT;
    packet[40..].copy_from_slice(&cookie);
    packet
}

/// One measurement from a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sample {
    /// By how many nanoseconds our clock is behind.
    pub(super) offset: i64,
    /// The round-trip delay.
    pub(super) delay: i64,
    pub(super) stratum: u8,
}

/// Reads an answer to a question that was sent and answered at these times of ours.
pub(super) fn read(packet: &[u8], cookie: [u8; 8], sent: i64, received: i64) -> Option<Sample> {
    let packet = packet.get(..LENGTH)?;
    let stratum = packet[1];
    // Both upper bits: the server does not know the time itself.
    let synchronized = packet[0] >> 6 != 3 && (1..16).contains(&stratum);
    if packet[0] & 7 != SERVER || !synchronized || packet[24..32] != cookie {
        return None;
    }
    let arrived = unstamp(&packet[32..40])?;
    let left = unstamp(&packet[40..48])?;
    Some(Sample {
        offset: ((arrived - sent) + (left - received)) / 2,
        delay: ((received - sent) - (left - arrived)).max(0),
        stratum,
    })
}

/// Answers a question as a server of a stratum; nothing if it is none.
pub(super) fn answer(question: &[u8], stratum: u8, received: i64) -> Option<[u8; LENGTH]> {
    let question = question.get(..LENGTH)?;
    let version = question[0] >> 3 & 7;
    if question[0] & 7 != CLIENT || !(1..=4).contains(&version) {
        return None;
    }
    let mut packet = [0; LENGTH];
    packet[0] = version << 3 | SERVER | if stratum < 16 { 0 } else { 3 << 6 };
    packet[1] = if stratum < 16 { stratum } else { 0 };
    packet[2] = question[2];
    // A millionth of a second.
    packet[3] = (-20i8).cast_unsigned();
    packet[12..16].copy_from_slice(b"LOCL");
    packet[16..24].copy_from_slice(&stamp(received));
    packet[24..32].copy_from_slice(&question[40..48]);
    packet[32..40].copy_from_slice(&stamp(received));
    packet[40..48].copy_from_slice(&stamp(clock()));
    Some(packet)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_tell_the_difference() {
        let cookie = [7; 8];
        let time = clock();
        assert!((unstamp(&stamp(time)).unwrap() - time).abs() <= 1);
        // The server's clock is an hour ahead.
        let hour = 3_600_000_000_000;
        let mut packet = answer(&question(cookie), 2, time + hour).unwrap();
        packet[40..48].copy_from_slice(&stamp(time + hour));
        let sample = read(&packet, cookie, time - 1_000_000, time + 1_000_000).unwrap();
        assert!((sample.offset - hour).abs() < 10);
        assert!((sample.delay - 2_000_000).abs() < 10);
        assert_eq!(read(&packet, [8; 8], time, time), None, "another question");
        assert_eq!(read(&packet[..47], cookie, time, time), None);
        let unsure = answer(&question(cookie), 16, time).unwrap();
        assert_eq!(read(&unsure, cookie, time, time), None, "a server that does not know");
    }
}
