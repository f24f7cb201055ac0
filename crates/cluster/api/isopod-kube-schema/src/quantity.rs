//! Resource quantities such as `500m` and `1.5Gi`: parsing, arithmetic and the canonical form.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

const NANO: i128 = 1_000_000_000;
const BINARY_SUFFIXES: [&str; 7] = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];
/// From 10⁻⁹ to 10¹⁸, in steps of 1000.
const DECIMAL_SUFFIXES: [&str; 10] = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];

/// A malformed quantity. The messages are those of Kubernetes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    /// The text is not a number with a suffix.
    #[error(
        "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
    )]
    Format,
    /// The suffix is unknown.
    #[error("unable to parse quantity's suffix")]
    Suffix,
    /// The magnitude is 10²⁹ or more, which isopod does not represent.
    #[error("quantity is too large: the limit is 1e29")]
    TooLarge,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Notation {
    #[default]
    Decimal,
    Binary,
    Exponent,
}

/// An amount with a precision of 10⁻⁹. Comparison ignores the notation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Quantity {
    nanos: i128,
    notation: Notation,
}

impl Quantity {
    /// Returns a whole number in decimal notation.
    pub fn from_units(units: i64) -> Self {
        Self { nanos: i128::from(units) * NANO, notation: Notation::Decimal }
    }

    /// Returns the amount in units of 10⁻⁹.
    pub fn nanos(self) -> i128 {
        self.nanos
    }

    /// Returns the amount in thousandths, rounded away from zero.
    pub fn millis(self) -> i128 {
        divide_up(self.nanos, 1_000_000)
    }

    /// Returns the amount in whole units, rounded away from zero.
    pub fn units(self) -> i128 {
        divide_up(self.nanos, NANO)
    }

    /// Rounds away from zero to thousandths, as the defaulting of resource lists does.
    #[must_use]
    pub fn round_up_to_millis(self) -> Self {
        Self { nanos: self.millis().saturating_mul(1_000_000), ..self }
    }

    /// Returns the text that the API stores for `text`. That is the canonical form, except that
    /// Kubernetes keeps a spelling whose digits and scale are already canonical, such as `1E3`.
    pub fn normalize(text: &str) -> Result<String, QuantityError> {
        let quantity: Self = text.parse()?;
        let parts = Parts::split(text)?;
        let digits = format!("{}{}", parts.whole, parts.fraction);
        let scale = i64::from(parts.exponent) - parts.fraction.len() as i64;
        let is_kept = parts.notation != Notation::Binary
            && (1..=18).contains(&digits.len())
            && !parts.whole.is_empty()
            && scale % 3 == 0
            && scale >= -9
            && !digits.ends_with("000");
        Ok(if is_kept { text.to_owned() } else { quantity.to_string() })
    }
}

struct Parts<'a> {
    negative: bool,
    /// Without leading zeros.
    whole: &'a str,
    fraction: &'a str,
    notation: Notation,
    /// Of 10, or of 1024 in binary notation.
    exponent: i32,
}

impl<'a> Parts<'a> {
    fn split(text: &'a str) -> Result<Self, QuantityError> {
        let digits = |text: &'a str| {
            text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()))
        };
        let (whole, rest) = digits(text.strip_prefix(['+', '-']).unwrap_or(text));
        let (fraction, suffix) = rest.strip_prefix('.').map_or(("", rest), digits);
        let number = suffix.trim_start_matches(|c| "eEinumkKMGTP".contains(c));
        let (_, garbage) = digits(number.strip_prefix(['+', '-']).unwrap_or(number));
        if text.is_empty() || !garbage.is_empty() {
            return Err(QuantityError::Format);
        }
        let position = |suffixes: &[&str]| Some(suffixes.iter().position(|s| *s == suffix)? as i32);
        let (notation, exponent) = (position(&DECIMAL_SUFFIXES)
            .map(|at| (Notation::Decimal, at * 3 - 9)))
        .or_else(|| Some((Notation::Binary, position(&BINARY_SUFFIXES)?)))
        .or_else(|| Some((Notation::Exponent, suffix.strip_prefix(['e', 'E'])?.parse().ok()?)))
        .ok_or(QuantityError::Suffix)?;
        let whole = whole.trim_start_matches('0');
        Ok(Self { negative: text.starts_with('-'), whole, fraction, notation, exponent })
    }
}

impl FromStr for Quantity {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        let Parts { negative, whole, fraction, mut notation, exponent } = Parts::split(text)?;
        // The decimal digits, least significant first, so that no precision is lost on the way.
        let mut digits: Vec<u32> =
            whole.bytes().chain(fraction.bytes()).rev().map(|b| u32::from(b - b'0')).collect();
        let mut scale = 9 - fraction.len() as i64;
        match notation {
            Notation::Binary => (0..exponent).for_each(|_| multiply(&mut digits, 1024)),
            _ => scale += i64::from(exponent),
        }
        let (dropped, kept) =
            digits.split_at(usize::try_from(-scale).unwrap_or(0).min(digits.len()));
        let zeros = std::iter::repeat_n(&0, usize::try_from(scale).unwrap_or(0).min(40));
        let nanos = (kept.iter().rev().chain(zeros))
            .try_fold(0_i128, |sum, digit| sum.checked_mul(10)?.checked_add(i128::from(*digit)))
            .map(|nanos| nanos.saturating_add(i128::from(dropped.iter().any(|digit| *digit != 0))))
            .filter(|nanos| *nanos < 10_i128.pow(38));
        let binary_max = i128::from(i64::MAX) * NANO;
        let nanos = match notation {
            Notation::Binary => nanos.unwrap_or(binary_max).min(binary_max),
            _ => nanos.ok_or(QuantityError::TooLarge)?,
        };
        if notation == Notation::Binary && (1..NANO).contains(&nanos) {
            notation = Notation::Decimal;
        }
        Ok(Self { nanos: if negative { -nanos } else { nanos }, notation })
    }
}

fn multiply(digits: &mut Vec<u32>, factor: u32) {
    let mut carry = 0;
    for digit in digits.iter_mut() {
        carry += *digit * factor;
        (*digit, carry) = (carry % 10, carry / 10);
    }
    while carry > 0 {
        digits.push(carry % 10);
        carry /= 10;
    }
}

fn divide_up(value: i128, divisor: i128) -> i128 {
    value / divisor + (value % divisor).signum()
}

impl fmt::Display for Quantity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.nanos == 0 {
            return f.write_str("0");
        }
        let reduce = |mut value: i128, base: i128, steps_max: usize| {
            let mut steps = 0;
            while steps < steps_max && value % base == 0 {
                (value, steps) = (value / base, steps + 1);
            }
            (value, steps)
        };
        let is_whole = self.nanos % NANO == 0;
        if self.notation == Notation::Binary && is_whole && self.units().abs() >= 1024 {
            let (value, steps) = reduce(self.units(), 1024, BINARY_SUFFIXES.len() - 1);
            return write!(f, "{value}{}", BINARY_SUFFIXES[steps]);
        }
        if self.notation == Notation::Exponent {
            return match reduce(self.nanos, 1000, usize::MAX) {
                (value, 3) => write!(f, "{value}"),
                (value, steps) => write!(f, "{value}e{}", steps as i32 * 3 - 9),
            };
        }
        let (value, steps) = reduce(self.nanos, 1000, DECIMAL_SUFFIXES.len() - 1);
        write!(f, "{value}{}", DECIMAL_SUFFIXES[steps])
    }
}

/// The sum keeps the notation of the left side, unless that is zero.
impl std::ops::Add for Quantity {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        let notation = if self.nanos == 0 { other.notation } else { self.notation };
        Self { nanos: self.nanos.saturating_add(other.nanos), notation }
    }
}

impl std::ops::Sub for Quantity {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        std::ops::Add::add(self, Self { nanos: other.nanos.saturating_neg(), ..other })
    }
}

impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.nanos == other.nanos
    }
}

impl Eq for Quantity {}

impl std::hash::Hash for Quantity {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.nanos.hash(state);
    }
}

impl PartialOrd for Quantity {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Quantity {
    fn cmp(&self, other: &Self) -> Ordering {
        self.nanos.cmp(&other.nanos)
    }
}
