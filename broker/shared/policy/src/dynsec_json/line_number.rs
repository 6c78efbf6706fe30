//! Finds the line number of a value in JSON text. Pure.
//!
//! The JSON parser discards positions. This module rescans text that is known to be valid, and runs
//! only when a diagnostic needs a line number.

/// Returns the 1-based line of the value at `path`, which consists of case-insensitive field names
/// and array indices, as in `clients/3`. Falls back to the nearest enclosing value.
pub fn line_of(json: &str, path: &str) -> u32 {
    let mut walk = Walk { text: json.as_bytes(), at: 0 };
    for step in path.split('/').filter(|step| !step.is_empty()) {
        let before = walk.at;
        if !walk.enter(step) {
            walk.at = before;
            break;
        }
    }
    walk.skip_whitespace();
    let lines = walk.text[..walk.at.min(json.len())].iter().filter(|byte| **byte == b'\n').count();
    u32::try_from(lines + 1).unwrap_or(u32::MAX)
}

/// A cursor into JSON text.
struct Walk<'a> {
    text: &'a [u8],
    at: usize,
}

impl Walk<'_> {
    fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    fn skip_whitespace(&mut self) {
        while self
            .peek()
            .is_some_and(|byte| byte.is_ascii_whitespace() || byte == b',' || byte == b':')
        {
            self.at += 1;
        }
    }

    /// Moves to a member of the object or array at the cursor; `false` if there is no such member.
    fn enter(&mut self, step: &str) -> bool {
        self.skip_whitespace();
        let is_object = self.peek() == Some(b'{');
        if !is_object && self.peek() != Some(b'[') {
            return false;
        }
        self.at += 1;
        let mut number = 0_usize;
        loop {
            self.skip_whitespace();
            match self.peek() {
                None | Some(b'}' | b']') => return false,
                Some(_) => {}
            }
            let is_match = if is_object {
                let name = self.at + 1;
                self.skip();
                let name = self.text.get(name..self.at.saturating_sub(1)).unwrap_or_default();
                name.eq_ignore_ascii_case(step.as_bytes())
            } else {
                number.to_string() == step
            };
            self.skip_whitespace();
            if is_match {
                return true;
            }
            self.skip();
            number += 1;
        }
    }

    /// Skips one value.
    fn skip(&mut self) {
        let mut depth = 0_usize;
        loop {
            match self.peek() {
                None => return,
                Some(b'"') => self.skip_string(),
                Some(b'{' | b'[') => {
                    depth += 1;
                    self.at += 1;
                }
                Some(b'}' | b']') => {
                    depth = depth.saturating_sub(1);
                    self.at += 1;
                }
                Some(_) => self.at += 1,
            }
            let ends = !matches!(self.peek(), Some(byte) if !b",:]} \t\r\n".contains(&byte));
            if depth == 0 && ends {
                return;
            }
        }
    }

    fn skip_string(&mut self) {
        self.at += 1;
        while let Some(byte) = self.peek() {
            self.at += if byte == b'\\' { 2 } else { 1 };
            if byte == b'"' {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_leads_to_the_line_of_its_value() {
        let json = "{\n \"a\": [1, {\"b]\\\"\": \"}\"},\n  {\"x\": [],\n \"Y\": [true,\n null]}],\n\"c\":\n-1.5e3}";
        for (path, line) in [
            ("", 1),
            ("a", 2),
            ("a/1", 2),
            ("a/2", 3),
            ("a/2/y", 4),
            ("a/2/y/1", 5),
            ("c", 7),
            ("a/9", 2),
            ("a/2/z", 3),
            ("c/1", 7),
        ] {
            assert_eq!(line_of(json, path), line, "{path}");
        }
    }
}
