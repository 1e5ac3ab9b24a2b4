//! Users and groups of the image. A static program cannot ask the C library for them.

/// Lines of `/etc/passwd` or `/etc/group`.
#[derive(Debug)]
pub(super) struct Accounts(String);

/// A user with its groups.
#[derive(Debug)]
pub(super) struct Account {
    pub(super) name: String,
    pub(super) uid: u32,
    pub(super) gid: u32,
    pub(super) groups: Vec<u32>,
    pub(super) home: String,
}

impl Accounts {
    pub(super) fn users() -> Self {
        Self::read("/etc/passwd")
    }

    pub(super) fn groups() -> Self {
        Self::read("/etc/group")
    }

    fn read(path: &str) -> Self {
        Self(String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned())
    }

    fn lines(&self) -> impl Iterator<Item = Vec<&str>> {
        self.0
            .lines()
            .map(|line| line.split(':').collect::<Vec<_>>())
            .filter(|fields| fields.len() >= 4)
    }

    /// Returns the fields of the line with this name or number.
    pub(super) fn find(&self, wanted: &str) -> Option<Vec<&str>> {
        self.lines()
            .find(|fields| fields[0] == wanted || fields[2] == wanted)
    }

    /// Returns whether a user has this home directory.
    pub(super) fn has_home(&self, directory: &str) -> bool {
        self.lines().any(|fields| fields.get(5) == Some(&directory))
    }

    /// Returns the name of a number, or else the number.
    pub(super) fn name(&self, id: u32) -> String {
        let id = id.to_string();
        self.find(&id).map_or(id, |fields| fields[0].to_owned())
    }
}

impl Account {
    /// Finds `user` or `user:group`. As with Docker, a number needs no entry, and then has the group 0.
    pub(super) fn find(wanted: &str) -> Option<Self> {
        let (user, group) = wanted.split_once(':').unwrap_or((wanted, ""));
        let (users, groups) = (Accounts::users(), Accounts::groups());
        let fields = users
            .find(user)
            .unwrap_or_else(|| vec![user, "", user, "0"]);
        let gid = match group {
            "" => fields[3],
            group => groups.find(group).map_or(group, |fields| fields[2]),
        };
        let number = |text: &str| text.parse().ok().filter(|id| *id != u32::MAX);
        let joined = groups
            .lines()
            .filter(|group| group[3].split(',').any(|member| member == fields[0]));
        Some(Self {
            name: fields[0].to_owned(),
            uid: number(fields[2])?,
            gid: number(gid)?,
            groups: joined.filter_map(|group| number(group[2])).collect(),
            home: (*fields.get(5).unwrap_or(&"/")).to_owned(),
        })
    }
}
