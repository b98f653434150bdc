//! Passes the comparisons and conditions of a template through the functions of [`typed`](super::typed).
//!
//! The engine has no hook for its operators, so this edits the source: `a > b` becomes `_compare(a, ">", b)`, and `if a`
//! becomes `if _condition(a)`. No line moves, so errors still name the right one.

use super::typed::{COMPARE, CONDITION};
use minijinja::Error;
use minijinja::machinery::{Span, Token, tokenize};
use minijinja::syntax::SyntaxConfig;

type Tokens<'a> = [(Token<'a>, Span)];

/// The source must have compiled, which also bounds the depth of its brackets.
pub fn adapt(source: &str, syntax: SyntaxConfig) -> Result<String, Error> {
    let tokens: Vec<(Token, Span)> = tokenize(source, false, syntax).collect::<Result<_, _>>()?;
    let mut editor = Editor { source, copied: 0, result: String::new() };
    for tag in tokens.split(|(token, _)| matches!(token, Token::BlockEnd | Token::VariableEnd)) {
        let is_start = |(token, _): &(Token, Span)| matches!(token, Token::BlockStart | Token::VariableStart);
        match tag.iter().position(is_start).map(|start| &tag[start..]) {
            Some([(Token::BlockStart, _), (Token::Ident(keyword), _), rest @ ..]) => {
                editor.statement(keyword, rest)
            }
            Some([_, rest @ ..]) => editor.expressions(rest, false),
            _ => {}
        }
    }
    Ok(editor.result + &source[editor.copied..])
}

struct Editor<'a> {
    source: &'a str,
    /// How many bytes of the source are in the result.
    copied: usize,
    result: String,
}

impl Editor<'_> {
    /// Calls must come in the order of their offsets.
    fn insert(&mut self, offset: u32, text: &str) {
        self.result += &self.source[self.copied..offset as usize];
        self.result += text;
        self.copied = offset as usize;
    }

    fn statement(&mut self, keyword: &str, mut rest: &Tokens) {
        if keyword == "for" {
            let targets = rest.iter().take_while(|(token, _)| !matches!(token, Token::Ident("in"))).count();
            rest = rest.get(targets + 1..).unwrap_or_default();
            if let [loop_over @ .., (Token::Ident("recursive"), _)] = rest
                && !matches!(loop_over.last(), None | Some((Token::Dot, _)))
            {
                rest = loop_over;
            }
        }
        self.expressions(rest, matches!(keyword, "if" | "elif"));
    }

    /// Splits at everything that binds less tightly than a comparison.
    fn expressions(&mut self, tokens: &Tokens, is_condition: bool) {
        let (mut start, mut follows_if, mut follows_not) = (0, false, false);
        for at in outside_brackets(tokens) {
            let is_attribute = at > 0 && matches!(tokens[at - 1].0, Token::Dot);
            let next_follows_if = match tokens[at].0 {
                _ if is_attribute => continue,
                // Elsewhere, it belongs to `not in` or `is not`.
                Token::Ident("not") if at == start => {
                    (start, follows_not) = (at + 1, true);
                    continue;
                }
                Token::Ident("and" | "or") => follows_if,
                Token::Ident("if") => true,
                Token::Ident("else") | Token::Comma | Token::Colon | Token::Assign => false,
                _ => continue,
            };
            // Not so before `or`, which also gives a default for an empty text.
            let precedes_and = matches!(tokens[at].0, Token::Ident("and"));
            self.operand(&tokens[start..at], is_condition || follows_if || follows_not || precedes_and);
            (start, follows_if, follows_not) = (at + 1, next_follows_if, false);
        }
        self.operand(&tokens[start..], is_condition || follows_if || follows_not);
    }

    fn operand(&mut self, tokens: &Tokens, is_condition: bool) {
        let (Some((first, begin)), Some((_, end))) = (tokens.first(), tokens.last()) else { return };
        let outer = outside_brackets(tokens);
        if matches!(first, Token::ParenOpen) && outer.len() == 2 {
            return self.expressions(&tokens[1..tokens.len() - 1], is_condition);
        }
        let is_comparison = outer.iter().any(|at| operator_ending_at(tokens, *at).is_some());
        let function = if is_comparison { Some(COMPARE) } else { is_condition.then_some(CONDITION) };
        if let Some(function) = function {
            self.insert(begin.start_offset, &format!(" {function}("));
        }
        for (&at, next) in outer.iter().zip(outer.iter().skip(1)) {
            if opens(&tokens[at].0) {
                self.expressions(&tokens[at + 1..*next], false);
            } else if let Some(start) = operator_ending_at(tokens, at) {
                self.insert(tokens[start].1.start_offset, ", '");
                self.insert(tokens[at].1.end_offset, "', ");
            }
        }
        if function.is_some() {
            self.insert(end.end_offset, ")");
        }
    }
}

/// The positions of the tokens that no brackets enclose, with those of the outermost brackets.
fn outside_brackets(tokens: &Tokens) -> Vec<usize> {
    let (mut positions, mut depth) = (Vec::new(), 0_usize);
    for (at, (token, _)) in tokens.iter().enumerate() {
        if matches!(token, Token::ParenClose | Token::BracketClose | Token::BraceClose) {
            depth = depth.saturating_sub(1);
        }
        if depth == 0 {
            positions.push(at);
        }
        depth += usize::from(opens(token));
    }
    positions
}

/// If a comparison operator ends at this token, the position of its first one.
fn operator_ending_at(tokens: &Tokens, at: usize) -> Option<usize> {
    match &tokens[..=at] {
        [.., (Token::Eq | Token::Ne | Token::Lt | Token::Lte | Token::Gt | Token::Gte, _)] => Some(at),
        // An attribute, a test and a variable can have these names too.
        [] | [_] | [.., (Token::Dot | Token::Ident("is"), _), _] => None,
        [.., (Token::Ident("is"), _), (Token::Ident("not"), _), _] => None,
        [.., (Token::Dot, _), (Token::Ident("not"), _), (Token::Ident("in"), _)] => Some(at),
        [.., (Token::Ident("not"), _), (Token::Ident("in"), _)] => Some(at - 1),
        [.., (Token::Ident("in"), _)] => Some(at),
        _ => None,
    }
}

fn opens(token: &Token) -> bool {
    matches!(token, Token::ParenOpen | Token::BracketOpen | Token::BraceOpen)
}

#[cfg(test)]
mod tests {
    use super::super::typed;
    use super::*;
    use minijinja::{Environment, UndefinedBehavior, context};

    fn render(source: &str) -> Result<String, Error> {
        let mut environment = Environment::new();
        environment.set_undefined_behavior(UndefinedBehavior::Strict);
        environment.set_debug(true);
        typed::add(&mut environment);
        environment.render_str(source, context! { port => "80", off => "false", name => "no", n => 3 })
    }

    fn adapted(source: &str) -> Result<String, Error> {
        render(&adapt(source, SyntaxConfig::default())?)
    }

    #[test]
    fn text_is_read_as_what_it_is_compared_with() {
        for condition in [
            "port < 1024",
            "1024 > port",
            "port == 80 and port != 81 and name != 80",
            "1 < port <= 80.0",
            "(port ~ '0') >= n * (200 + 1)",
            "not off",
            "not (name and off) and (off or port)",
            "off == false and name != false and port != true",
            "port in [80, 443] and port not\n in range(1, 80) and port is in([80]) and '8' in port",
            "(off and 'a' or 'b') == 'b'",
            "' 80\\n' | int == 80",
            "[port > 1024, {'a': port < 100}] == [false, {'a': true}]",
            "port is lt(1024) and [port] | select('>', 100) | list == []",
            "(off or 'other') == 'false'",
            "off in ['false'] and not off not in ['false']",
            "(1 if off else 2) == 2",
            "[off, name] | select('defined') | list | length == 2",
        ] {
            let source = format!("{{% if {condition} %}}yes{{% endif %}}");
            assert_eq!(adapted(&source).unwrap(), "yes", "{condition}");
        }
        assert_eq!(adapted("{% for x in [off, port] if x %}{{ x }}{% endfor %}").unwrap(), "80");
        assert_eq!(adapted("{% if 0 %}{% elif off %}a{% else %}b{% endif %}").unwrap(), "b");
    }

    #[test]
    fn other_templates_keep_their_results() {
        for source in [
            "a < b {# if a < b #} {% raw %}{{ a < b }}{% endraw %} é{{ 'é<' }}{{ 'é' < 'ü' }}",
            "{{-n==3-}} {%if'a'%}b{%endif%} {%if(n)%}c{%endif%} {{ () }} {{ (n,) }}",
            "{{ '' and 1 }} {{ 0 and 1 }} {{ 'a' in {'a': 1} }} {{ n is not in([1]) }}",
            "{{ off or 'other' }} {{ off if name else 1 }} {{ port < '1024' }} {{ port[0:1] }}",
            "{% set a, b = n > 1, n < 1 %}{{ a }} {{ b }} {% set c %}x{% endset %}{{ c }}",
            "{% macro m(a, b=n > 2) %}{{ a }}{{ b }}{% endmacro %}{{ m(a=n == 3) }}",
            "{% for a, b in [[1, 2]] if a < b recursive %}{{ loop.index == 1 }}{% endfor %}",
            "{% set recursive = [1] %}{% for a in recursive %}{{ a }}{% endfor %}",
            "{% set m = {'if': 1, 'in': 2, 'not': 3} %}{{ m.if < m.in }} {{ m.not }}",
            "{% with a = n >= 3, b = not n %}{{ a }} {{ b }}{% endwith %}",
            "{{ missing is defined and missing > 1 }} {{ missing is not defined }} {{ 1 < 2 in [2] }}",
            "{{ -n < 0 }} {{ none == none }} {{ n is in([3]) }} {{ (1 if false) | default(2) == 2 }}",
            "{% if missing | default(false) %}a{% endif %}{% if (1 if false) %}b{% endif %}",
        ] {
            assert_eq!(adapted(source).unwrap(), render(source).unwrap(), "{source}");
        }
    }

    #[test]
    fn errors_keep_their_line_and_cause() {
        for (source, cause) in [
            ("{{ 1 <\n 2 }}{{ name > 1 }}", "is not a number"),
            ("\n{{ missing > 1 }}", "missing"),
            ("\n{% if missing %}{% endif %}", "missing"),
            ("\n{{ port | bool }}", "true or false"),
            ("\n{{ 'nan' | int }}", "is not a number"),
            ("\n{{ '1e40' | int }}", "is not a number"),
            ("\n{{ name | int }}", "is not a number"),
        ] {
            let error = adapted(source).unwrap_err();
            assert_eq!(error.line(), Some(2), "{source}");
            assert!(error.detail().is_some_and(|detail| detail.contains(cause)), "{source}: {error}");
        }
    }
}
