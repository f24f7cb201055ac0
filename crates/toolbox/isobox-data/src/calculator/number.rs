//! Signed decimal numbers of any length that know how many decimals they have, with the rules of
//! POSIX's `bc` for the decimals of a result.

use std::cmp::Ordering;
use std::rc::Rc;

use super::limbs::{self, BASE, DIGITS};

/// A result, or the reason that there is none.
pub(crate) type Outcome<T> = Result<T, &'static str>;

pub(super) const DIVIDE_BY_ZERO: &str = "divide by zero";
pub(super) const NEGATIVE: &str = "negative number";
pub(super) const NOT_INTEGER: &str = "not an integer";
pub(super) const TOO_LARGE: &str = "number too large";

/// Limbs of the longest number: some 600 million digits.
const LIMBS_MAX: usize = 1 << 26;

/// A number.
#[derive(Debug, Clone)]
pub(crate) enum Number {
    /// One without decimals that fits: loops count with these.
    Small(i64),
    Large(Rc<Decimal>),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Decimal {
    negative: bool,
    /// The number of decimal places. What limbs hold beyond them is zero.
    scale: usize,
    /// The last `scale / 9` limbs, rounded up, are behind the point.
    limbs: Vec<u32>,
}

const fn fraction_limbs(scale: usize) -> usize {
    scale.div_ceil(DIGITS)
}

impl From<i64> for Number {
    fn from(value: i64) -> Self {
        Self::Small(value)
    }
}

impl From<usize> for Number {
    fn from(value: usize) -> Self {
        Self::Small(i64::try_from(value).unwrap_or(i64::MAX))
    }
}

impl From<bool> for Number {
    fn from(value: bool) -> Self {
        Self::Small(i64::from(value))
    }
}

impl Default for Number {
    fn default() -> Self {
        Self::Small(0)
    }
}

impl Number {
    /// A number of which `fraction` limbs are behind the point, cut off or filled up to `scale`.
    fn cut(negative: bool, mut limbs: Vec<u32>, fraction: usize, scale: usize) -> Self {
        let wanted = fraction_limbs(scale);
        if fraction > wanted {
            limbs.drain(..(fraction - wanted).min(limbs.len()));
        } else if fraction < wanted && !limbs.is_empty() {
            limbs.splice(..0, std::iter::repeat_n(0, wanted - fraction));
        }
        if let Some(lowest) = limbs.first_mut() {
            *lowest -= *lowest % 10_u32.pow((wanted * DIGITS - scale) as u32);
        }
        limbs::trim(&mut limbs);
        if scale == 0 && limbs.len() <= 2 {
            let value = limbs.iter().rev().fold(0, |value, &limb| value * BASE + u64::from(limb));
            return Self::Small(if negative { -(value as i64) } else { value as i64 });
        }
        Self::Large(Rc::new(Decimal { negative: negative && !limbs.is_empty(), scale, limbs }))
    }

    fn decimal(&self) -> Rc<Decimal> {
        match self {
            Self::Large(decimal) => Rc::clone(decimal),
            Self::Small(value) => {
                let mut limbs = Vec::new();
                limbs::multiply_small(&mut limbs, 1, value.unsigned_abs());
                Rc::new(Decimal { negative: *value < 0, scale: 0, limbs })
            }
        }
    }

    pub(crate) fn is_zero(&self) -> bool {
        match self {
            Self::Small(value) => *value == 0,
            Self::Large(decimal) => decimal.limbs.is_empty(),
        }
    }

    pub(crate) fn is_negative(&self) -> bool {
        match self {
            Self::Small(value) => *value < 0,
            Self::Large(decimal) => decimal.negative,
        }
    }

    /// The number of decimal places.
    pub(crate) fn scale(&self) -> usize {
        match self {
            Self::Small(_) => 0,
            Self::Large(decimal) => decimal.scale,
        }
    }

    /// The number of digits, not counting leading zeros; zero has its decimals.
    pub(crate) fn length(&self) -> usize {
        let decimal = self.decimal();
        let Some(top) = decimal.limbs.last() else { return decimal.scale.max(1) };
        let digits = (decimal.limbs.len() - 1) * DIGITS + top.ilog10() as usize + 1;
        digits - (fraction_limbs(decimal.scale) * DIGITS - decimal.scale)
    }

    /// The number as a count, a place or a setting, without its decimals.
    pub(crate) fn to_usize(&self) -> Outcome<usize> {
        if self.is_negative() {
            return Err(NEGATIVE);
        }
        self.to_i64().and_then(|value| usize::try_from(value).ok()).ok_or(TOO_LARGE)
    }

    /// The part in front of the point, if it fits.
    pub(crate) fn to_i64(&self) -> Option<i64> {
        match self {
            Self::Small(value) => Some(*value),
            Self::Large(_) => match self.truncated(0) {
                Self::Small(value) => Some(value),
                Self::Large(_) => None,
            },
        }
    }

    pub(crate) fn truncated(&self, scale: usize) -> Self {
        match self {
            Self::Small(_) if scale == 0 => self.clone(),
            _ => {
                let Decimal { negative, limbs, scale: old } = &*self.decimal();
                Self::cut(*negative, limbs.clone(), fraction_limbs(*old), scale)
            }
        }
    }

    pub(crate) fn negated(&self) -> Self {
        match self {
            Self::Small(value) if *value != i64::MIN => Self::Small(-value),
            _ => {
                let mut decimal = (*self.decimal()).clone();
                decimal.negative = !decimal.negative && !decimal.limbs.is_empty();
                Self::Large(Rc::new(decimal))
            }
        }
    }

    pub(crate) fn compare(&self, other: &Self) -> Ordering {
        if let (Self::Small(a), Self::Small(b)) = (self, other) {
            return a.cmp(b);
        }
        let difference = self.minus(other);
        match (difference.is_zero(), difference.is_negative()) {
            (true, _) => Ordering::Equal,
            (_, true) => Ordering::Less,
            _ => Ordering::Greater,
        }
    }

    pub(crate) fn plus(&self, other: &Self) -> Self {
        if let (Self::Small(a), Self::Small(b)) = (self, other)
            && let Some(sum) = a.checked_add(*b)
        {
            return Self::Small(sum);
        }
        let a = self.decimal();
        let b = other.decimal();
        let (a, b) = if a.scale < b.scale { (b, a) } else { (a, b) };
        // The one with fewer decimals is moved to the place of the other.
        let lift = fraction_limbs(a.scale) - fraction_limbs(b.scale);
        let mut lifted = vec![0; if b.limbs.is_empty() { 0 } else { lift }];
        lifted.extend_from_slice(&b.limbs);
        let mut sum = a.limbs.clone();
        let mut negative = a.negative;
        if a.negative == b.negative {
            limbs::add(&mut sum, &lifted);
        } else if limbs::compare(&sum, &lifted) == Ordering::Less {
            limbs::subtract(&mut lifted, &sum);
            (sum, negative) = (lifted, b.negative);
        } else {
            limbs::subtract(&mut sum, &lifted);
        }
        Self::cut(negative, sum, fraction_limbs(a.scale), a.scale)
    }

    pub(crate) fn minus(&self, other: &Self) -> Self {
        if let (Self::Small(a), Self::Small(b)) = (self, other)
            && let Some(difference) = a.checked_sub(*b)
        {
            return Self::Small(difference);
        }
        self.plus(&other.negated())
    }

    /// The product. It has the decimals of both factors, but no more than `scale` or than either
    /// factor has.
    pub(crate) fn times(&self, other: &Self, scale: usize) -> Outcome<Self> {
        if let (Self::Small(a), Self::Small(b)) = (self, other)
            && let Some(product) = a.checked_mul(*b)
        {
            return Ok(Self::Small(product));
        }
        let a = self.scale();
        let b = other.scale();
        self.exact_product(other, (a + b).min(scale.max(a).max(b)))
    }

    fn exact_product(&self, other: &Self, scale: usize) -> Outcome<Self> {
        let a = self.decimal();
        let b = other.decimal();
        if a.limbs.len() + b.limbs.len() > LIMBS_MAX {
            return Err(TOO_LARGE);
        }
        let fraction = fraction_limbs(a.scale) + fraction_limbs(b.scale);
        let product = limbs::multiply(&a.limbs, &b.limbs);
        Ok(Self::cut(a.negative != b.negative, product, fraction, scale))
    }

    /// The quotient with `scale` decimals, cut off.
    pub(crate) fn over(&self, other: &Self, scale: usize) -> Outcome<Self> {
        if other.is_zero() {
            return Err(DIVIDE_BY_ZERO);
        }
        if let (Self::Small(a), Self::Small(b), 0) = (self, other, scale)
            && let Some(quotient) = a.checked_div(*b)
        {
            return Ok(Self::Small(quotient));
        }
        let a = self.decimal();
        let b = other.decimal();
        let wanted = fraction_limbs(scale);
        if wanted + a.limbs.len() + b.limbs.len() > LIMBS_MAX {
            return Err(TOO_LARGE);
        }
        let has = fraction_limbs(a.scale);
        let lift = wanted + fraction_limbs(b.scale);
        let mut dividend = vec![0; lift.saturating_sub(has)];
        dividend.extend_from_slice(a.limbs.get(has.saturating_sub(lift)..).unwrap_or(&[]));
        limbs::trim(&mut dividend);
        let (quotient, _) = limbs::divide(&dividend, &b.limbs);
        Ok(Self::cut(a.negative != b.negative, quotient, wanted, scale))
    }

    /// The quotient with `scale` decimals, and what is left then.
    pub(crate) fn over_with_rest(&self, other: &Self, scale: usize) -> Outcome<(Self, Self)> {
        if let (Self::Small(a), Self::Small(b), 0) = (self, other, scale)
            && let (Some(quotient), Some(rest)) = (a.checked_div(*b), a.checked_rem(*b))
        {
            return Ok((Self::Small(quotient), Self::Small(rest)));
        }
        let quotient = self.over(other, scale)?;
        let rest_scale = self.scale().max(other.scale() + scale);
        let rest = self.minus(&quotient.exact_product(other, rest_scale)?);
        let rest = if rest.scale() < rest_scale { rest.truncated(rest_scale) } else { rest };
        Ok((quotient, rest))
    }

    /// A power; the exponent is a whole number.
    pub(crate) fn power(&self, exponent: &Self, scale: usize) -> Outcome<Self> {
        if !exponent.minus(&exponent.truncated(0)).is_zero() {
            return Err(NOT_INTEGER);
        }
        let exponent = exponent.to_i64().ok_or(TOO_LARGE)?;
        if exponent == 0 {
            return Ok(Self::Small(1));
        }
        let mut left = usize::try_from(exponent.unsigned_abs()).map_err(|_| TOO_LARGE)?;
        let whole = self.scale().saturating_mul(left);
        let wanted = if exponent < 0 { scale } else { whole.min(scale.max(self.scale())) };
        let mut square = self.clone();
        let mut result = None::<Self>;
        loop {
            if left % 2 == 1 {
                result = Some(match result {
                    Some(result) => result.exact_square_or_product(&square)?,
                    None => square.clone(),
                });
            }
            left /= 2;
            if left == 0 {
                break;
            }
            square = square.exact_square_or_product(&square)?;
        }
        let result = result.unwrap_or(Self::Small(1));
        if exponent < 0 {
            return Self::Small(1).over(&result, wanted);
        }
        Ok(if result.scale() > wanted { result.truncated(wanted) } else { result })
    }

    fn exact_square_or_product(&self, other: &Self) -> Outcome<Self> {
        self.times(other, self.scale() + other.scale())
    }

    /// The rest of a power of whole numbers, without ever calculating the power.
    pub(crate) fn power_modulo(&self, exponent: &Self, modulus: &Self) -> Outcome<Self> {
        if modulus.is_zero() {
            return Err(DIVIDE_BY_ZERO);
        }
        if exponent.is_negative() {
            return Err(NEGATIVE);
        }
        if [self, exponent, modulus].iter().any(|number| number.scale() > 0) {
            return Err(NOT_INTEGER);
        }
        let mut square = self.over_with_rest(modulus, 0)?.1;
        let mut left = exponent.clone();
        let mut result = Self::Small(1);
        while !left.is_zero() {
            let (half, odd) = left.over_with_rest(&Self::Small(2), 0)?;
            if !odd.is_zero() {
                result = result.times(&square, 0)?.over_with_rest(modulus, 0)?.1;
            }
            square = square.times(&square, 0)?.over_with_rest(modulus, 0)?.1;
            left = half;
        }
        Ok(result)
    }

    /// The square root with `scale` decimals, or with as many as the number has.
    pub(crate) fn root(&self, scale: usize) -> Outcome<Self> {
        if self.is_negative() {
            return Err(NEGATIVE);
        }
        if self.is_zero() {
            return Ok(Self::default());
        }
        let decimal = self.decimal();
        let scale = scale.max(decimal.scale);
        let wanted = fraction_limbs(scale);
        let has = fraction_limbs(decimal.scale);
        if wanted + decimal.limbs.len() > LIMBS_MAX / 2 {
            return Err(TOO_LARGE);
        }
        let mut square = vec![0; 2 * wanted - has];
        square.extend_from_slice(&decimal.limbs);
        Ok(Self::cut(false, limbs::square_root(&square), wanted, scale))
    }

    /// The sign, the limbs in front of the point and those behind it, lowest first, where the
    /// latter are as many as the decimals need.
    pub(super) fn parts(&self) -> (bool, Vec<u32>, Vec<u32>) {
        let decimal = self.decimal();
        let fraction = fraction_limbs(decimal.scale);
        let mut behind = decimal.limbs[..fraction.min(decimal.limbs.len())].to_vec();
        behind.resize(fraction, 0);
        let before = decimal.limbs.get(fraction..).unwrap_or(&[]).to_vec();
        (decimal.negative, before, behind)
    }

    /// A number from limbs, of which `fraction` are behind the point.
    pub(super) fn from_limbs(limbs: Vec<u32>, fraction: usize, scale: usize) -> Self {
        Self::cut(false, limbs, fraction, scale)
    }
}
