//! The attribute `#[test]` of the harness.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Registers a function as a test. It may be `async`.
///
/// The arguments are `long`, `needs = CONDITION`, or both in this order.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, function: TokenStream) -> TokenStream {
    let words = function
        .clone()
        .into_iter()
        .filter_map(|token| match token {
            TokenTree::Ident(word) => Some(word.to_string()),
            _ => None,
        });
    // The keywords before the name, such as `async`.
    let mut keywords = Vec::new();
    let mut words = words.skip_while(|word| !["async", "fn"].contains(&word.as_str()));
    keywords.extend(words.by_ref().take_while(|word| word != "fn"));
    let name = words.next().unwrap_or_default();
    let parse = |text: &str| match text.parse::<TokenStream>() {
        Ok(tokens) => tokens,
        Err(error) => panic!("{name} cannot be registered: {error}"),
    };
    let mut input = TokenStream::from(TokenTree::from(Group::new(Delimiter::Bracket, arguments)));
    input.extend(parse(&format!("{} {name}", keywords.join(" "))));
    let mut output = function;
    output.extend(parse("::quorun_harness::register!"));
    output.extend([TokenTree::from(Group::new(Delimiter::Brace, input))]);
    output
}
