//! The structure of a file: includes, variables, tables, sets and chains.

use std::collections::BTreeMap;
use std::io;

use super::tokens::{Tokens, unsupported};
use super::{Chain, Expression, Family, ParseError, Ruleset, RulesetError, Table, Verdict, rule};

pub(super) const MAX_FILES: usize = 64;
/// The limit on all rules once their sets are expanded, and on the elements of one set.
pub(super) const MAX_RULES: usize = 10_000;
pub(super) const MAX_NAME_BYTES: usize = 255;
const MAX_VALUE_BYTES: usize = 127;

/// The hooks in the order of their numbers.
const HOOKS: [&str; 5] = ["prerouting", "input", "forward", "output", "postrouting"];
const PRIORITIES: [(&str, i32); 4] =
    [("raw", -300), ("mangle", -150), ("filter", 0), ("security", 50)];

/// The values of each `$variable`, and of each `@set` of the current table.
#[derive(Default)]
pub(super) struct Constants(BTreeMap<String, Vec<String>>);

struct Parser<'a> {
    read: &'a dyn Fn(&str) -> io::Result<String>,
    ruleset: Ruleset,
    constants: Constants,
    rule_count: usize,
}

pub(super) fn parse(
    path: &str,
    read: &dyn Fn(&str) -> io::Result<String>,
) -> Result<Ruleset, RulesetError> {
    let mut parser = Parser {
        read,
        ruleset: Ruleset::default(),
        constants: Constants::default(),
        rule_count: 0,
    };

    let text = read(path).map_err(|error| RulesetError {
        file: path.into(),
        line: 1,
        reason: ParseError::UnreadableMainFile(error),
    })?;
    parser.file(path, &text)?;
    Ok(parser.ruleset)
}

impl Parser<'_> {
    fn file(&mut self, path: &str, text: &str) -> Result<(), RulesetError> {
        self.ruleset.files.push(path.into());
        let mut tokens = Tokens::new(text);
        tokens.skip_ends();
        while tokens.peek().is_some() {
            let included = self.command(&mut tokens).and_then(|included| {
                tokens.end_statement()?;
                Ok(included)
            });
            let at_line = |reason| RulesetError { file: path.into(), line: tokens.line, reason };
            if let Some((path, text)) = included.map_err(at_line)? {
                self.file(&path, &text)?;
            }
            tokens.skip_ends();
        }
        Ok(())
    }

    /// Reads a command. For `include`, it returns the path and the text of the file.
    fn command(&mut self, tokens: &mut Tokens<'_>) -> Result<Option<(String, String)>, ParseError> {
        match tokens.next()? {
            "include" => return self.include(tokens.word()?).map(Some),
            "define" => {
                let name = format!("${}", tokens.word()?);
                tokens.expect("=")?;
                let values = self.constants.values(tokens)?;
                self.constants.0.insert(name, values);
            }
            "flush" if tokens.take("ruleset") => self.ruleset.tables.clear(),
            "flush" if tokens.take("table") => {
                let chains = &mut self.table(tokens)?.chains;
                chains.iter_mut().for_each(|chain| chain.rules.clear());
            }
            "delete" | "destroy" if tokens.take("table") => self.table(tokens)?.chains.clear(),
            "table" => {
                let table = self.table(tokens)?;
                let family = table.family;
                let mut chains = std::mem::take(&mut table.chains);
                let name = table.name.clone();
                if tokens.take("{") {
                    self.table_body(tokens, family, &mut chains)?;
                }
                self.find_table(family, &name).chains = chains;
            }
            other => return Err(unsupported(other)),
        }
        Ok(None)
    }

    fn include(&self, path: &str) -> Result<(String, String), ParseError> {
        if !path.starts_with('/') || path.contains(['*', '?', '[']) {
            return Err(ParseError::IncludePath);
        }
        if self.ruleset.files.len() >= MAX_FILES {
            return Err(ParseError::TooManyFiles);
        }
        let text = (self.read)(path)
            .map_err(|source| ParseError::UnreadableInclude { path: path.into(), source })?;
        Ok((path.into(), text))
    }

    /// Reads a family and a name, and returns that table.
    fn table(&mut self, tokens: &mut Tokens<'_>) -> Result<&mut Table, ParseError> {
        let families = [("inet", Family::Inet), ("ip6", Family::Ip6), ("ip", Family::Ip)];
        let family = families.into_iter().find(|(word, _)| tokens.take(word));
        match name(tokens)? {
            other @ ("arp" | "bridge" | "netdev") => Err(unsupported(other)),
            name if name.starts_with("isopod") => Err(ParseError::ReservedTable),
            name => Ok(self.find_table(family.map_or(Family::Ip, |(_, family)| family), name)),
        }
    }

    fn find_table(&mut self, family: Family, name: &str) -> &mut Table {
        let tables = &mut self.ruleset.tables;
        let index = tables.iter().position(|table| table.family == family && table.name == name);
        let index = index.unwrap_or_else(|| {
            tables.push(Table { family, name: name.into(), chains: Vec::new() });
            tables.len() - 1
        });
        &mut tables[index]
    }

    fn table_body(
        &mut self,
        tokens: &mut Tokens<'_>,
        family: Family,
        chains: &mut Vec<Chain>,
    ) -> Result<(), ParseError> {
        self.constants.0.retain(|name, _| !name.starts_with('@'));
        block(tokens, |tokens| match tokens.next()? {
            "comment" => tokens.word().map(drop),
            "set" => self.set(tokens),
            "chain" => {
                let name = name(tokens)?;
                let index =
                    chains.iter().position(|chain| chain.name == name).unwrap_or_else(|| {
                        chains.push(Chain { name: name.into(), ..Chain::default() });
                        chains.len() - 1
                    });
                tokens.expect("{")?;
                block(tokens, |tokens| self.chain_statement(tokens, family, &mut chains[index]))
            }
            other => Err(unsupported(other)),
        })?;
        check_chains(chains)
    }

    fn set(&mut self, tokens: &mut Tokens<'_>) -> Result<(), ParseError> {
        let name = format!("@{}", tokens.word()?);
        let mut elements = Vec::new();
        tokens.expect("{")?;
        block(tokens, |tokens| {
            match tokens.next()? {
                // A rule's field decides how the elements are read.
                "type" | "comment" => drop(tokens.word()?),
                "flags" => tokens.expect("interval")?,
                "auto-merge" => {}
                "elements" => {
                    tokens.expect("=")?;
                    elements = self.constants.values(tokens)?;
                }
                other => return Err(unsupported(other)),
            }
            Ok(())
        })?;
        self.constants.0.insert(name, elements);
        Ok(())
    }

    fn chain_statement(
        &mut self,
        tokens: &mut Tokens<'_>,
        family: Family,
        chain: &mut Chain,
    ) -> Result<(), ParseError> {
        if tokens.take("type") {
            tokens.expect("filter")?;
            tokens.expect("hook")?;
            let word = tokens.word()?;
            let hook = HOOKS.iter().zip(0..).find(|(name, _)| **name == word);
            let (_, hook) = hook.ok_or_else(|| unsupported(word))?;
            tokens.expect("priority")?;
            chain.hook = Some((hook, priority(tokens)?));
        } else if tokens.take("policy") {
            chain.drops = tokens.take("drop");
            if !chain.drops {
                tokens.expect("accept")?;
            }
        } else if tokens.take("comment") {
            tokens.word()?;
        } else {
            let rules = rule::parse(tokens, family, &self.constants)?;
            self.rule_count += rules.len();
            if self.rule_count > MAX_RULES {
                return Err(ParseError::TooManyRules);
            }
            chain.rules.extend(rules);
        }
        Ok(())
    }
}

impl Constants {
    /// Reads a value or a set of values, and replaces the names of variables and sets.
    pub(super) fn values(&self, tokens: &mut Tokens<'_>) -> Result<Vec<String>, ParseError> {
        let mut values = Vec::new();
        let is_set = tokens.take("{");
        let mut element = |tokens: &mut Tokens<'_>| {
            match tokens.word()? {
                name if name.starts_with(['$', '@']) => {
                    let defined =
                        self.0.get(name).ok_or_else(|| ParseError::Undefined(name.into()))?;
                    values.extend(defined.iter().cloned());
                }
                word if word.len() > MAX_VALUE_BYTES => return Err(ParseError::ValueTooLong),
                word => values.push(word.into()),
            }
            if values.len() > MAX_RULES { Err(ParseError::SetTooLarge) } else { Ok(()) }
        };
        if is_set { tokens.list(element) } else { element(tokens) }?;
        Ok(values)
    }
}

/// Reads the statements of a block and its closing brace.
fn block<'a>(
    tokens: &mut Tokens<'a>,
    mut statement: impl FnMut(&mut Tokens<'a>) -> Result<(), ParseError>,
) -> Result<(), ParseError> {
    loop {
        tokens.skip_ends();
        if tokens.take("}") {
            return Ok(());
        }
        tokens.peek().ok_or(ParseError::UnclosedBrace)?;
        statement(tokens)?;
        tokens.end_statement()?;
    }
}

fn name<'a>(tokens: &mut Tokens<'a>) -> Result<&'a str, ParseError> {
    let name = tokens.word()?;
    let is_valid = (1..=MAX_NAME_BYTES).contains(&name.len());
    if is_valid { Ok(name) } else { Err(ParseError::NameLength) }
}

/// Reads a number, or a name with an optional `+ N` or `- N`.
fn priority(tokens: &mut Tokens<'_>) -> Result<i32, ParseError> {
    let number = |word: &str| word.parse::<i32>().map_err(|_| ParseError::Priority(word.into()));
    let word = tokens.word()?;
    let Some((_, base)) = PRIORITIES.iter().find(|(name, _)| *name == word) else {
        return number(word);
    };
    Ok(if tokens.take("+") {
        base.saturating_add(number(tokens.word()?)?)
    } else if tokens.take("-") {
        base.saturating_sub(number(tokens.word()?)?)
    } else {
        *base
    })
}

/// Finds the mistakes that the kernel would otherwise report only at boot.
fn check_chains(chains: &[Chain]) -> Result<(), ParseError> {
    for chain in chains {
        if chain.drops && chain.hook.is_none() {
            return Err(ParseError::PolicyWithoutHook { chain: chain.name.clone() });
        }
        for expression in chain.rules.iter().flatten() {
            if let Expression::Verdict(Verdict::Jump(name) | Verdict::Goto(name)) = expression
                && !chains.iter().any(|other| other.name == *name && other.hook.is_none())
            {
                return Err(ParseError::UnknownChain(name.clone()));
            }
        }
    }
    Ok(())
}
