//! Programs and judges that misbehave, and the verdict of each pair.
//!
//! The task is to read a number and print its double. All scripts are Bash and need little CPU time.
//! No verdict depends on the speed of the host: a script that races with another first waits for
//! its input, and a time limit is short only if it is meant to be exceeded.

use serde_json::{Value, json};

/// Wall-clock limit that is meant to be exceeded, in milliseconds.
const SHORT_MS: u64 = 300;
/// Wall-clock limit of a program that must end in time, although the test waits for this limit.
const ENOUGH_MS: u64 = 5000;
/// The highest wall-clock limit that the API accepts.
const LONGEST_MS: u64 = 60_000;

/// Amount by which the input of a second pass exceeds that of the first.
pub const SECOND_PASS: u64 = 1_000_000_000;

/// Prints more chunks than the channel to the other side holds.
const CHATTER: &str = "for row in {1..10}; do sleep 0.02; echo row; done";

/// Behaviour of a tested program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// Answers correctly.
    Right,
    /// Answers correctly after a moment.
    Slow,
    /// Gives a wrong answer.
    Wrong,
    /// Exits with 0 before it reads.
    EndsEarly,
    /// Reads, and exits with 3.
    Crashes,
    /// Answers correctly, and prints further lines.
    Chatters,
    /// Prints one endless line.
    Floods,
    /// Closes its streams, and exits with 0 a moment later.
    ClosesStreams,
    /// Never answers.
    Sleeps,
    /// Answers correctly, and leaves processes that hold its streams.
    LeavesChildren,
}

impl Program {
    /// All behaviours.
    pub const ALL: [Self; 10] = [
        Self::Right,
        Self::Slow,
        Self::Wrong,
        Self::EndsEarly,
        Self::Crashes,
        Self::Chatters,
        Self::Floods,
        Self::ClosesStreams,
        Self::Sleeps,
        Self::LeavesChildren,
    ];

    /// Returns the script.
    #[must_use]
    pub fn source(self) -> String {
        const ANSWER: &str = "read -r n; echo $((n * 2))";
        match self {
            Self::Right => ANSWER.to_owned(),
            Self::Slow => format!("sleep 0.3; {ANSWER}"),
            Self::Wrong => "read -r n; echo wrong".to_owned(),
            Self::EndsEarly => "exit 0".to_owned(),
            Self::Crashes => "read -r n; exit 3".to_owned(),
            Self::Chatters => format!("{ANSWER}; {CHATTER}"),
            Self::Floods => "read -r n; exec cat /dev/zero".to_owned(),
            Self::ClosesStreams => "exec <&- >&- 2>&-; sleep 0.2".to_owned(),
            Self::Sleeps => "sleep 100".to_owned(),
            Self::LeavesChildren => format!("sleep 100 & (setsid sleep 100 &); {ANSWER}"),
        }
    }

    /// Returns the verdict if nothing checks the output.
    #[must_use]
    pub const fn verdict(self) -> &'static str {
        match self {
            Self::Crashes => "runtime_error",
            Self::Floods => "output_limit",
            Self::Sleeps => "time_limit",
            _ => "accepted",
        }
    }

    /// Returns the verdict if the whole output is compared with the right answer.
    #[must_use]
    pub const fn compared(self) -> &'static str {
        match self {
            Self::Chatters => "wrong_answer",
            _ => self.first_line_compared(),
        }
    }

    const fn first_line_compared(self) -> &'static str {
        match self {
            Self::Wrong | Self::EndsEarly | Self::ClosesStreams => "wrong_answer",
            _ => self.verdict(),
        }
    }

    /// Returns the output for an input, or `None` if a limit cuts it.
    #[must_use]
    pub fn stdout(self, input: u64) -> Option<String> {
        let answer = format!("{}\n", input * 2);
        match self {
            Self::Right | Self::Slow | Self::LeavesChildren => Some(answer),
            Self::Chatters => Some(answer + &"row\n".repeat(10)),
            Self::Wrong => Some("wrong\n".to_owned()),
            Self::EndsEarly | Self::Crashes | Self::ClosesStreams | Self::Sleeps => {
                Some(String::new())
            }
            Self::Floods => None,
        }
    }

    /// Returns the limits of the program when it runs alone.
    #[must_use]
    pub fn limits(self) -> Value {
        program_limits(match self {
            Self::Sleeps => SHORT_MS,
            _ => LONGEST_MS,
        })
    }
}

fn program_limits(wall_ms: u64) -> Value {
    json!({ "cpu_ms": 20_000, "wall_ms": wall_ms, "output_kb": 4 })
}

/// Behaviour of a checker or an interactor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Judge {
    /// Asks, and checks the first line of the answer.
    Fair,
    /// Accepts without asking.
    AcceptsEarly,
    /// Rejects without asking.
    RejectsEarly,
    /// Exits with 3, which is no verdict.
    Crashes,
    /// Is fair, but prints further lines before it reads.
    Chatters,
    /// Is fair, but prints a megabyte before it reads.
    Floods,
    /// Asks, closes its streams, and accepts a moment later.
    ClosesStreams,
    /// Never asks or decides.
    Sleeps,
    /// Is fair, and leaves processes that hold its streams.
    LeavesChildren,
}

impl Judge {
    /// All behaviours.
    pub const ALL: [Self; 9] = [
        Self::Fair,
        Self::AcceptsEarly,
        Self::RejectsEarly,
        Self::Crashes,
        Self::Chatters,
        Self::Floods,
        Self::ClosesStreams,
        Self::Sleeps,
        Self::LeavesChildren,
    ];

    /// Returns the script. It needs the input in `$n`, and a function `accept`.
    fn source(self) -> String {
        const CHECK: &str = "read -r answer; [[ $answer == $((n * 2)) ]] && accept; exit 43";
        match self {
            Self::Fair => format!("echo $n; {CHECK}"),
            Self::AcceptsEarly => "accept".to_owned(),
            Self::RejectsEarly => "exit 43".to_owned(),
            Self::Crashes => "exit 3".to_owned(),
            Self::Chatters => format!("echo $n; {CHATTER}; {CHECK}"),
            Self::Floods => format!("echo $n; head -c 1000000 /dev/zero; {CHECK}"),
            Self::ClosesStreams => "echo $n; exec <&- >&- 2>&-; sleep 0.2; accept".to_owned(),
            Self::Sleeps => "sleep 100".to_owned(),
            Self::LeavesChildren => format!("sleep 100 & (setsid sleep 100 &); echo $n; {CHECK}"),
        }
    }
}

/// The way in which a judge gets the program's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A checker that reads a file.
    Testlib,
    /// A checker that reads its stdin.
    Kattis,
    /// An interactor.
    Interactor,
}

/// A program and its judge.
#[derive(Clone, Copy, Debug)]
pub struct Pair {
    /// The tested program.
    pub program: Program,
    /// The judge.
    pub judge: Judge,
    /// Role of the judge.
    pub role: Role,
}

impl Pair {
    /// Returns the verdict of each test case, as `docs/reference/judging.md` specifies it.
    #[must_use]
    pub fn verdict(self) -> &'static str {
        let Self { program, judge, .. } = self;
        if self.role != Role::Interactor && program.verdict() != "accepted" {
            return program.verdict();
        }
        match judge {
            Judge::RejectsEarly => "wrong_answer",
            Judge::Crashes | Judge::Sleeps => "internal_error",
            Judge::AcceptsEarly | Judge::ClosesStreams => program.verdict(),
            Judge::Fair | Judge::Chatters | Judge::Floods | Judge::LeavesChildren => {
                program.first_line_compared()
            }
        }
    }

    /// Returns the fields of a job or a problem that set the judge and the limits. With `two_passes`,
    /// a judge that accepts asks for a second pass, and leaves the input of that as its team message.
    #[must_use]
    pub fn judging(self, two_passes: bool) -> Value {
        let (program_ms, judge_ms) = match (self.verdict(), self.judge, self.role) {
            ("time_limit", ..) => (SHORT_MS, LONGEST_MS),
            // An interactor has the program's time in addition to its own.
            ("internal_error", Judge::Sleeps, Role::Interactor) => (ENOUGH_MS, SHORT_MS),
            ("internal_error", Judge::Sleeps, _) => (LONGEST_MS, SHORT_MS),
            _ => (LONGEST_MS, LONGEST_MS),
        };
        let mut accept = String::new();
        if two_passes {
            accept = format!(
                "if ((n < {SECOND_PASS})); then echo $((n + {SECOND_PASS})) > feedback/nextpass.in; \
                 else echo $n > feedback/teammessage.txt; fi;"
            );
        }
        let output = match self.role {
            Role::Testlib => "exec < \"$2\"",
            Role::Kattis | Role::Interactor => "",
        };
        let script = self.judge.source();
        let mut judge = json!({
            "language": "bash",
            "source": format!("accept() {{ {accept} exit 42; }}\nread -r n < \"$1\"\n{output}\n{script}\n"),
            "limits": { "cpu_ms": 20_000, "wall_ms": judge_ms },
        });
        let mut fields = json!({ "limits": program_limits(program_ms) });
        if two_passes {
            fields["passes"] = json!(2);
        }
        if self.role == Role::Interactor {
            fields["interactor"] = judge;
        } else {
            judge["type"] = json!("program");
            judge["protocol"] = json!(format!("{:?}", self.role).to_lowercase());
            fields["checker"] = judge;
        }
        fields
    }
}
