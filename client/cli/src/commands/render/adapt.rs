//! Rewrites a template so that its comparisons and conditions go through the functions of [`typed`](super::typed), and
//! its conversions to text through those of [`printing`](super::printing).
//!
//! The engine has no hook for its operators, so this edits the source: on line 1, `a > b` becomes `_compare(1, a, ">", b)`,
//! `if a` becomes `if _condition(1, a)`, and `a * b` becomes `a|_left * b|_right("*")`. No line moves, so errors still
//! name the right one.

use super::printing::{PRINTABLE, WRAPPER_PREFIX, has_wrapper};
use super::typed::{BEFORE_OR, COMPARE, CONDITION, LEFT, RIGHT};
use minijinja::Error;
use minijinja::machinery::{Span, Token, tokenize};
use minijinja::syntax::SyntaxConfig;

type Tokens<'a> = [(Token<'a>, Span)];

/// Returns the rewritten source. The source must have compiled, which also bounds the depth of its brackets.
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
    /// Inserts text at an offset of the source. Offsets must not decrease from call to call.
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
        let mut start = 0;
        let mut follows_if = false;
        let mut follows_not = false;
        for at in outside_brackets(tokens) {
            let is_attribute = at > 0 && matches!(tokens[at - 1].0, Token::Dot);
            let next_follows_if = match tokens[at].0 {
                _ if is_attribute => continue,
                // A `not` elsewhere is part of `not in` or `is not`.
                Token::Ident("not") if at == start => {
                    start = at + 1;
                    follows_not = true;
                    continue;
                }
                Token::Ident("and" | "or") => follows_if,
                Token::Ident("if") => true,
                Token::Ident("else") | Token::Comma | Token::Colon | Token::Assign => false,
                _ => continue,
            };
            let function = match tokens[at].0 {
                _ if is_condition || follows_if || follows_not => Some(CONDITION),
                Token::Ident("and") => Some(CONDITION),
                Token::Ident("or") => Some(BEFORE_OR),
                _ => None,
            };
            self.operand(&tokens[start..at], function);
            start = at + 1;
            follows_if = next_follows_if;
            follows_not = false;
        }
        self.operand(&tokens[start..], (is_condition || follows_if || follows_not).then_some(CONDITION));
    }

    /// Wraps an operand in a call of `function`. A comparison is wrapped in `_compare` instead.
    fn operand(&mut self, tokens: &Tokens, function: Option<&str>) {
        let (Some((first, begin)), Some((_, end))) = (tokens.first(), tokens.last()) else { return };
        let outer = outside_brackets(tokens);
        if matches!(first, Token::ParenOpen) && outer.len() == 2 && function != Some(BEFORE_OR) {
            return self.expressions(&tokens[1..tokens.len() - 1], function == Some(CONDITION));
        }
        let is_comparison = outer.iter().any(|at| operator_ending_at(tokens, *at).is_some());
        let function = if is_comparison { Some(COMPARE) } else { function };
        if let Some(function) = function {
            self.insert(begin.start_offset, &format!(" {function}({}, ", begin.start_line));
        }
        // The filter for the right operand of the last operator.
        let mut pending = None;
        for (&at, next) in outer.iter().zip(outer.iter().skip(1)) {
            if is_arithmetic(tokens, at) {
                self.arithmetic(tokens, at, &mut pending);
            } else if opens(&tokens[at].0) {
                self.expressions(&tokens[at + 1..*next], false);
            } else if let [(Token::Pipe, _), (Token::Ident(filter), span), ..] = &tokens[at..]
                && has_wrapper(filter)
            {
                self.insert(span.start_offset, WRAPPER_PREFIX);
            } else if let Some(start) = operator_ending_at(tokens, at) {
                self.insert(tokens[start].1.start_offset, &(pending.take().unwrap_or_default() + ", '"));
                self.insert(tokens[at].1.end_offset, "', ");
            }
        }
        self.insert(end.end_offset, &pending.unwrap_or_default());
        if function.is_some() {
            self.insert(end.end_offset, ")");
        }
    }

    /// Adds the filters around a `+`, `*` or `~`. A filter binds more tightly than any operator, so it gets just the operand
    /// that it follows.
    fn arithmetic(&mut self, tokens: &Tokens, at: usize, pending: &mut Option<String>) {
        let (token, span) = &tokens[at];
        self.insert(span.start_offset, &pending.take().unwrap_or_default());
        // A string literal is meant as a string, as in `"0" * 8`.
        let is_quoted = |(token, _): &(Token, Span)| matches!(token, Token::Str(_) | Token::String(_));
        let (left, right) = match token {
            Token::Tilde => (PRINTABLE, PRINTABLE.to_owned()),
            _ if is_quoted(&tokens[at - 1]) || is_quoted(&tokens[at + 1]) => return,
            Token::Plus => (LEFT, format!("{RIGHT}('+')")),
            Token::Mul => (LEFT, format!("{RIGHT}('*')")),
            _ => return,
        };
        self.insert(span.start_offset, &format!("|{left} "));
        *pending = Some(format!("|{right} "));
    }
}

/// Whether this token is an arithmetic operator between two operands, and neither a sign nor the `*` of `f(*list)`.
fn is_arithmetic(tokens: &Tokens, at: usize) -> bool {
    use Token::{Div, FloorDiv, Minus, Mod, Mul, Plus, Pow, Tilde};
    let is_symbol =
        |at: usize| matches!(tokens[at].0, Plus | Minus | Mul | Div | FloorDiv | Mod | Pow | Tilde);
    let is_sign_for_test = matches!(
        &tokens[..=at],
        [.., (Token::Ident("is"), _), _, (Minus, _)]
            | [.., (Token::Ident("is"), _), (Token::Ident("not"), _), _, (Minus, _)]
    );
    let follows_operator = at == 0 || is_symbol(at - 1) || operator_ending_at(tokens, at - 1).is_some();
    is_symbol(at) && !follows_operator && !is_sign_for_test
}

/// The positions of the tokens outside any brackets, including the outermost brackets themselves.
fn outside_brackets(tokens: &Tokens) -> Vec<usize> {
    let mut positions = Vec::new();
    let mut depth = 0_usize;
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

/// If a comparison operator ends at this token, returns the position of its first token.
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
    use super::super::{ambiguity, order, printing, typed};
    use super::*;
    use minijinja::{Environment, UndefinedBehavior, context};

    fn render(source: &str) -> Result<String, Error> {
        let mut environment = Environment::new();
        environment.set_undefined_behavior(UndefinedBehavior::Strict);
        environment.set_debug(true);
        typed::add(&mut environment);
        order::add(&mut environment);
        printing::add(&mut environment);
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
            "not (port and off) and (off or port)",
            "off == false and name | bool == false and port != true",
            "port in [80, 443] and port not\n in range(1, 80) and port is in([80]) and '8' in port",
            "(off and 'a' or 'b') == 'b'",
            "' 80\\n' | int == 80",
            "[port > 1024, {'a': port < 100}] == [false, {'a': true}]",
            "port is lt(1024) and [port] | select('>', 100) | list == []",
            "(off | text or 'other') == 'false'",
            "off in ['false'] and not off not in ['false']",
            "(1 if off else 2) == 2",
            "[port, 1] < [1024, 0] and [port] == [80] and [name] != [80] and [port, 1] > [80]",
            "port is even and port is not odd and port is divisibleby(port)",
            "port | int * 2 + 1 == 161",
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
            "{{ port or 'other' }} {{ off if port else 1 }} {{ port < '90' }} {{ port[0:1] }}",
            "{% set a, b = n > 1, n < 1 %}{{ a }} {{ b }} {% set c %}x{% endset %}{{ c }}",
            "{% macro m(a, b=n > 2) %}{{ a }}{{ b }}{% endmacro %}{{ m(a=n == 3) }}",
            "{% for a, b in [[1, 2]] if a < b recursive %}{{ loop.index == 1 }}{% endfor %}",
            "{% set recursive = [1] %}{% for a in recursive %}{{ a }}{% endfor %}",
            "{% set m = {'if': 1, 'in': 2, 'not': 3} %}{{ m.if < m.in }} {{ m.not }}",
            "{% with a = n >= 3, b = not n %}{{ a }} {{ b }}{% endwith %}",
            "{{ missing is defined and missing > 1 }} {{ missing is not defined }} {{ 1 < 2 in [2] }}",
            "{{ -n < 0 }} {{ none == none }} {{ n is in([3]) }} {{ (1 if false) | default(2) == 2 }}",
            "{{ '0' * n }} {{ name * 2 }} {{ port + name }} {{ 2 * -n + n ** 2 * (n + 1) // 2 - 'a' | length }}",
            "{{ range(*[1, n + 1]) | list }} {{ 1+n*2>-n*1 }} {{ n + 1 not in [n * 2] }} {{ n is odd * 2 }}",
            "{{ n is gt -1 }} {{ 2 * n is not lt -1 }} {{ [1] + [n] }} {{ n + 1 if n * 2 else n }}",
            "{{ 'a\nb' | indent(1, true) | replace('a', 'c', count=1) | upper ~ n * 2 ~ -n }} {{ 'a b' | split(none, 1) }}",
            "{{ [{'a': 1, 'b': none}] | join(d=',', attribute='a') }} {{ {'a': none} | join }} {{ '%s' | format(n) }}",
            "{% autoescape true %}{{ ['<', '>' | safe] | join }} {{ '<' | e | e ~ '<' }}{% endautoescape %}",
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
            ("\n{{ port * 2 }}", "apply int"),
            ("\n{{ 1 ~ n * port > 1 }}", "apply int"),
            ("\n{{ missing * 2 }}", "undefined"),
            ("\n{{ name is even }}", "is not a number"),
            ("\n{{ [port, 1024] | max }}", "apply int"),
            ("\n{{ [port, 1024] | min }}", "apply int"),
            ("\n{{ [port, 1024] | sort }}", "apply int"),
            ("\n{{ [{'a': port}, {'a': 1}] | sort(attribute='b, a') }}", "apply int"),
            ("\n{{ {'a': port, 'b': 1} | dictsort(by='value') }}", "apply int"),
        ] {
            let error = adapted(source).unwrap_err();
            assert_eq!(error.line(), Some(2), "{source}");
            assert!(error.detail().is_some_and(|detail| detail.contains(cause)), "{source}: {error}");
        }
    }

    #[test]
    fn an_ambiguous_use_fails_unless_text_is_applied() {
        // `@` stands for the filter.
        for (expression, cause, as_text) in [
            ("1 if name@ else 2", "count as true", "1"),
            ("not name@", "count as true", "false"),
            ("off@ or 1", "before or", "false"),
            ("(off@) or 1", "before or", "false"),
            ("name@ == false", "neither true nor false", "false"),
            ("name@ in [false]", "neither true nor false", "false"),
            ("port@ < '100'", "10 before 9", "false"),
            ("['1'@, port@] < ['1', '100']", "10 before 9", "false"),
            ("port@ + port", "join two numbers", "8080"),
            ("port@ * 2", "repeat a number", "8080"),
            ("[port, '100']@ | max", "10 before 9", "80"),
            ("[{'a': port}, {'a': '100'}]@ | sort(attribute='a') | join(' ', 'a')", "10 before 9", "100 80"),
            ("[{'a': port}, {'a': '100'}]@ | groupby('a') | join(' ', 'grouper')", "10 before 9", "100 80"),
            ("{port: 1, '100': 2}@ | dictsort | first | last", "10 before 9", "2"),
            ("[off@, ''@] | select | join", "select and reject", "false"),
            ("[{'on': off@}] | rejectattr('on') | length", "select and reject", "0"),
            ("off@ is false", "no text passes", "false"),
        ] {
            let source = format!("\n{{{{ {expression} }}}}");
            let error = ambiguity::capture(|| adapted(&source.replace('@', ""))).0.unwrap_err();
            assert!(error.line() == Some(2) && error.to_string().contains(cause), "{expression}: {error}");
            let (output, risks) = ambiguity::capture(|| adapted(&source.replace('@', " | text")));
            assert_eq!((output.unwrap().trim(), risks.len()), (as_text, 0), "{expression}");
        }
    }

    #[test]
    fn text_applies_to_its_result_wherever_that_goes_and_to_nothing_else() {
        let source = "{% macro m(a) %}{{ 1 if a }}{% endmacro %}{% set t = off | text %}{{ m(t) }},{{ m(off) }},\
                      {{ t == off }},{{ port | text == 80 }},{{ n | text + port }},{{ '<' | text | e }}";
        assert_eq!(adapted(source).unwrap(), "1,,true,false,380,&lt;");
        let source = "{{ [{'on': name}, {'on': 'yes'}] | selectattr('on', 'bool') | join(attribute='on') }}";
        assert_eq!(adapted(source).unwrap(), "yes");
    }

    #[test]
    fn text_on_a_list_or_map_decides_only_the_order() {
        let source = "{% for name, s in {port: {'tls': off, 'port': port}, '443': {'tls': 'true', 'port': '443'}} \
                      | text | dictsort %}{{ name }} {{ 'tls' if s.tls else 'plain' }} {{ s.port == 80 }},{% endfor %}";
        assert_eq!(adapted(source).unwrap(), "443 tls false,80 plain true,");
        let error = adapted("{{ [off] | text | sort | select | join }}").unwrap_err();
        assert!(error.to_string().contains("select and reject"), "{error}");
        assert_eq!(adapted("{{ [off, ''] | select('ne', '') | join(',') }}").unwrap(), "false");
    }

    #[test]
    fn names_and_attributes_can_be_sorted_as_numbers() {
        for (expression, sorted) in [
            ("{port: 1, '443': 2} | dictsort(numeric=true) | map('first') | join(' ')", "80 443"),
            ("[{'a': port}, {'a': '443'}] | sort(attribute='a', numeric=true) | join(' ', 'a')", "80 443"),
            ("[port, '443', 90] | sort(numeric=true, reverse=true) | join(' ')", "443 90 80"),
        ] {
            assert_eq!(adapted(&format!("{{{{ {expression} }}}}")).unwrap(), sorted, "{expression}");
        }
        let error = adapted("{{ [port, name] | sort(numeric=true) }}").unwrap_err();
        assert!(error.to_string().contains("needs numbers"), "{error}");
    }

    #[test]
    fn a_use_that_other_values_would_make_ambiguous_is_a_risk() {
        for expression in
            ["1 if port", "port or 1", "off == true", "port < '90'", "[port] | max", "[port] | select"]
        {
            let (output, risks) = ambiguity::capture(|| adapted(&format!("{{{{ {expression} }}}}")));
            assert!(output.is_ok() && risks.len() == 1, "{expression}: {output:?} {risks:?}");
        }
        let clear = "{{ 1 if name | bool or name != '' }} {{ port ~ port }} {{ port + ':' + port }} {{ port < 90 }} \
                     {{ [port, name] | sort }}";
        let (output, risks) = ambiguity::capture(|| adapted(clear));
        assert!(output.is_ok() && risks.is_empty(), "{output:?} {risks:?}");
    }

    #[test]
    fn booleans_print_in_lower_case_and_a_null_fails() {
        for (expression, printed) in [
            ("@", "true"),
            ("'a' ~ @ ~ 'b'", "atrueb"),
            ("@ ~ ''", "true"),
            ("[@, 1] | join(',')", "true,1"),
            ("[{'a': @}] | join(attribute='a')", "true"),
            ("@ | string", "true"),
            ("@ | text", "true"),
            ("@ | trim", "true"),
            ("@ | indent(2)", "true"),
            ("{'a': @} | urlencode", "a=true"),
            ("'%s' | format(@)", "true"),
            ("'x' | replace('x', @)", "true"),
            ("[@] | map('string') | first", "true"),
            ("[1, (@, [@])]", "[1, (true, [true])]"),
            ("{1: @}", "{1: true}"),
        ] {
            let source = format!("{{{{ {expression} }}}}");
            assert_eq!(adapted(&source.replace('@', "(n > 1)")).unwrap(), printed, "{expression}");
            let error = adapted(&source.replace('@', "none")).unwrap_err();
            assert!(error.to_string().contains("a null has no text"), "{expression}: {error}");
        }
        assert_eq!(
            adapted("{{ none | default('', true) }}{{ [none] | tojson }}{{ 1 if false }}").unwrap(),
            "[null]"
        );
    }
}
