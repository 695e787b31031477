//! Parses single words that several statements have: agents, roles and scores.

use super::cursor::Parsed;
use crate::cib::{AgentName, Role, Score};
use crate::diagnostic::{Diagnostic, Place};
use crate::known;
use crate::nearest::nearest;
use crate::text::lexer::Token;

/// Reads an agent name such as `ocf:heartbeat:Dummy`, `systemd:nginx` or `Dummy`. The flag is true
/// for a type without class and provider.
pub(crate) fn agent_name(text: &str) -> Option<(AgentName, bool)> {
    let parts: Vec<&str> = text.split(':').collect();
    if parts.iter().any(|p| p.is_empty() || p.contains(char::is_whitespace)) {
        return None;
    }
    let name = |class: &str, provider: Option<&str>, kind: &str| AgentName {
        class: class.to_owned(),
        provider: provider.map(str::to_owned),
        kind: kind.to_owned(),
    };
    match parts.as_slice() {
        [kind] if !kind.starts_with('@') => Some((name("ocf", Some("heartbeat"), kind), true)),
        [class, kind] if *class != "ocf" => Some((name(class, None, kind), false)),
        [class, provider, kind] if *class == "ocf" => {
            Some((name(class, Some(provider), kind), false))
        }
        // Instance names of systemd units may contain colons.
        [class, ..] if matches!(*class, "systemd" | "service") => {
            Some((name(class, None, text.split_once(':')?.1), false))
        }
        _ => None,
    }
}

pub(super) fn role_at(text: &str, place: &Place) -> Parsed<Role> {
    Role::parse(text).ok_or_else(|| {
        Diagnostic::error("CRM0007", place, format!("`{text}` is not a role"))
            .expecting(known::ROLES.join(", "))
            .suggesting(nearest(text, known::ROLES.iter().copied()))
    })
}

pub(super) fn score_word(word: &str, token: &Token) -> Parsed<Score> {
    Score::parse(word).ok_or_else(|| {
        Diagnostic::error("CRM0006", &token.place, format!("`{word}` is not a score"))
            .expecting("a number, `inf`, `-inf`, `mandatory` or `advisory`")
            .suggesting(nearest(word, known::SCORE_WORDS.iter().copied()))
    })
}
