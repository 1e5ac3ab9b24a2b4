//! The owners of the people in a roster, some of whom an earlier import has given a token.
//!
//! Two people can have the same derived name, so a name does not show who is known. Each imported
//! token has a *mark* for that: digests of the person's identity and address.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::bail;
use quorun_cli::print;
use quorun_cli::roster::{Person, Roster};
use quorun_http::access::secret::hash_of;

/// Beginning of a mark.
pub const MARK: &str = "roster:";

/// The identity of existing owners with the same names, where their marks leave it open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Namesakes {
    /// The people of the list, who keep their tokens
    Same,
    /// Other people, so that the new owners get a number
    Different,
}

/// A token that exists.
pub struct Existing {
    pub owner: String,
    pub mark: Option<String>,
    /// True if it has the role that an import gives.
    pub can_be_imported: bool,
    pub is_expired: bool,
}

/// Returns the mark of a person. Rows that nothing else tells apart go by their `count`.
fn mark_of(person: &Person, count: usize) -> String {
    let digest = |text: &str| {
        let whole = hash_of(format!("{count} {text}").as_bytes()).to_string();
        format!("{whole:.20}")
    };
    let address = person.address.as_deref().map(digest).unwrap_or_default();
    format!("{MARK}{}/{address}", digest(&person.identity))
}

impl Existing {
    /// Returns whether its owner is the person with this mark and a like name, if that is certain.
    fn is_of(&self, mark: &str) -> Option<bool> {
        if !self.can_be_imported {
            return Some(false);
        }
        let (identity, address) = mark.split_once('/')?;
        let (own_identity, own_address) = self.mark.as_ref()?.split_once('/')?;
        if address.is_empty() || own_address.is_empty() {
            // Lists with and without addresses name the same person in different ways.
            let is_comparable = address.is_empty() == own_address.is_empty();
            return (identity == own_identity || is_comparable).then_some(identity == own_identity);
        }
        // The same user name with another address can be from another school.
        (address == own_address || identity != own_identity).then_some(address == own_address)
    }
}

/// A list of people, with the owner of each row.
pub struct Handout {
    roster: Roster,
    owners: Vec<String>,
    /// The owners that need a token, with their marks.
    pub new: BTreeMap<String, String>,
}

impl Handout {
    /// Finds the owner of each row among those of the `existing` tokens, or chooses a free name.
    pub fn new(
        roster: Roster,
        existing: &[Existing],
        namesakes: Option<Namesakes>,
    ) -> anyhow::Result<Self> {
        let mut taken = BTreeSet::from_iter(existing.iter().map(|token| token.owner.clone()));
        let mut counts = BTreeMap::<String, usize>::new();
        let mut people = Vec::new();
        for row in &roster.rows {
            let person = roster.person(row);
            let count = counts.entry(person.identity.clone()).or_default();
            *count += 1;
            let mark = mark_of(&person, *count);

            let is_candidate = |token: &&Existing| person.can_be(&token.owner);
            let candidates = Vec::from_iter(existing.iter().filter(is_candidate));
            let known = candidates
                .iter()
                .find(|token| token.is_of(&mark) == Some(true));
            let known = known.map(|token| token.owner.clone());
            people.push((person, mark, candidates, known));
        }

        let mut claimed =
            BTreeSet::from_iter(people.iter().filter_map(|(.., known)| known.clone()));
        let mut owners = Vec::new();
        let mut new = BTreeMap::new();
        let mut teams = BTreeMap::<&str, String>::new();
        for (row, (person, mark, candidates, known)) in roster.rows.iter().zip(people) {
            let team = roster.team(row);
            if let Some(shared) = team.and_then(|name| teams.get(name)) {
                owners.push(shared.clone());
                continue;
            }

            let is_open = |owner: &&String| {
                let mut tokens = candidates.iter().filter(|token| token.owner == **owner);
                !claimed.contains(*owner) && tokens.all(|token| token.is_of(&mark).is_none())
            };
            let open = candidates.iter().map(|token| &token.owner).filter(is_open);
            let namesake = open.min_by_key(|owner| (owner.len(), *owner)).cloned();
            let owner = match (known, namesake, namesakes) {
                (Some(owner), _, _) => owner,
                (None, Some(owner), None) => bail!(
                    "the owner {owner} exists, and its token does not show who that is; add --namesakes same if \
                     such owners are the people of this list, or else --namesakes different"
                ),
                (None, Some(owner), Some(Namesakes::Same)) => {
                    claimed.insert(owner.clone());
                    owner
                }
                (None, _, _) => {
                    let free = person
                        .owners()
                        .enumerate()
                        .find(|(_, name)| !taken.contains(name));
                    let (skipped, owner) = free.unwrap_or_default();
                    if skipped > 0 {
                        eprintln!(
                            "quorun: {owner} has a number, because somebody else has its name"
                        );
                    }
                    taken.insert(owner.clone());
                    owner
                }
            };

            if !existing
                .iter()
                .any(|token| token.owner == owner && !token.is_expired)
            {
                new.insert(owner.clone(), mark);
            }
            if let Some(name) = team {
                teams.insert(name, owner.clone());
            }
            owners.push(owner);
        }
        Ok(Self {
            roster,
            owners,
            new,
        })
    }

    /// Prints the rows whose owners have tokens. Only the new `tokens` can be shown.
    pub fn print(&self, tokens: &BTreeMap<&String, String>) {
        let added = ["owner", "token"].map(str::to_owned);
        let mut rows = vec![[&self.roster.head[..], &added].concat()];
        let mut known = BTreeSet::new();
        for (row, owner) in self.roster.rows.iter().zip(&self.owners) {
            let token = match tokens.get(owner) {
                Some(token) => token.clone(),
                None if self.new.contains_key(owner) => continue,
                None => {
                    known.insert(owner.as_str());
                    String::new()
                }
            };
            rows.push([&row[..], &[owner.clone(), token]].concat());
        }

        print!("{}", quorun_text::sheet::csv(&rows));
        if !known.is_empty() {
            let known = Vec::from_iter(known).join(", ");
            eprintln!("quorun: already there, and their tokens stay valid: {known}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(owner: &str, mark: Option<String>) -> Existing {
        Existing {
            owner: owner.to_owned(),
            mark,
            can_be_imported: true,
            is_expired: false,
        }
    }

    /// Imports a list. Returns its owners, with a plus behind the new ones.
    fn import(
        list: &str,
        tokens: &mut Vec<Existing>,
        namesakes: Option<Namesakes>,
    ) -> anyhow::Result<String> {
        let handout = Handout::new(Roster::parse(list)?, tokens, namesakes)?;
        let owners = handout.owners.iter().map(|owner| {
            let sign = if handout.new.contains_key(owner) {
                "+"
            } else {
                ""
            };
            format!("{owner}{sign}")
        });
        let owners = Vec::from_iter(owners).join(" ");
        tokens.extend(
            handout
                .new
                .into_iter()
                .map(|(owner, mark)| token(&owner, Some(mark))),
        );
        Ok(owners)
    }

    #[test]
    fn known_people_keep_their_owners() {
        let mut tokens = Vec::new();
        for (list, expected) in [
            ("Name,E-mail\nAl,al@a.example", "al+"),
            ("E-mail,Grade\nal@b.example,1\nAL@a.example,2", "al-2+ al"),
            ("al@b.example", "al-2"),
            ("Name,ID\nBo,1\nBo,2", "bo+ bo-2+"),
            ("Name,ID\nBo,3\nBo,2", "bo-3+ bo-2"),
            ("Login,E-mail\nal,al@a.example", "al"),
            ("Cy\nCy", "cy+ cy-2+"),
            ("Cy\nCy\nCy", "cy cy-2 cy-3+"),
        ] {
            assert_eq!(import(list, &mut tokens, None).unwrap(), expected, "{list}");
        }
        tokens[0].is_expired = true;
        assert_eq!(import("al@a.example", &mut tokens, None).unwrap(), "al+");
    }

    #[test]
    fn owner_without_a_mark_needs_a_choice() {
        let list = "al@a.example\nal@b.example";
        let import = |namesakes| import(list, &mut vec![token("al", None)], namesakes);
        assert!(import(None).is_err());
        assert_eq!(import(Some(Namesakes::Same)).unwrap(), "al al-2+");
        assert_eq!(import(Some(Namesakes::Different)).unwrap(), "al-2+ al-3+");
    }
}
