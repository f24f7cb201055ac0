//! An object's labels or selectable fields, in two allocations.
//!
//! The cache keeps these for every object that a selector has examined. A map of strings takes
//! about three times the memory.

/// Names with their values. A lookup is linear, since an object has few.
#[derive(Debug, Default)]
pub struct Pairs {
    /// The first name, its value, the second name, and so on.
    text: Box<str>,
    /// Where in `text` each name and its value end.
    ends: Box<[(usize, usize)]>,
}

impl Pairs {
    /// Returns the value of the first pair with this name.
    pub fn get(&self, name: &str) -> Option<&str> {
        let mut start = 0;
        for &(name_end, value_end) in &self.ends {
            if self.text[start..name_end] == *name {
                return Some(&self.text[name_end..value_end]);
            }
            start = value_end;
        }
        None
    }
}

impl FromIterator<(String, String)> for Pairs {
    fn from_iter<I: IntoIterator<Item = (String, String)>>(pairs: I) -> Self {
        let mut text = String::new();
        let mut ends = Vec::new();
        for (name, value) in pairs {
            text.push_str(&name);
            let name_end = text.len();
            text.push_str(&value);
            ends.push((name_end, text.len()));
        }

        // Copies of the exact size. Shrinking in place would leave a small hole behind each.
        Self { text: text.as_str().into(), ends: ends.as_slice().into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_never_confused_with_a_value_or_its_neighbour() {
        let pairs = [("a", "b"), ("ab", ""), ("", "é"), ("c", "a")];
        let packed: Pairs =
            pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect();

        for (name, value) in pairs {
            assert_eq!(packed.get(name), Some(value));
        }
        assert_eq!(packed.get("b"), None);
        assert_eq!(packed.get("é"), None);
    }
}
