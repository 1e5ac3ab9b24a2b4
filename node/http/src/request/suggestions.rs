//! Suggestions for unknown names of fields and parameters: names that other judges use, and typing
//! errors.

use quorun_engine::wording::{MAX_COMPARED, nearest, normalized};

/// Synonyms, in lower case without separators, and the names that this API uses. The first of these
/// that exists in the given place is suggested.
const SYNONYMS: &[(&[&str], &[&str])] = &[
    (
        &[
            "code",
            "sourcecode",
            "program",
            "script",
            "src",
            "text",
            "body",
            "sourcetext",
        ],
        &["source", "content"],
    ),
    (&["data", "filecontent", "contents"], &["content"]),
    (&["filename", "path", "file"], &["name", "files"]),
    (
        &["input", "inputs", "in", "inputdata", "standardinput"],
        &["stdin"],
    ),
    (
        &[
            "expectedoutput",
            "expectedstdout",
            "answer",
            "output",
            "out",
            "result",
        ],
        &["expected"],
    ),
    (
        &["expected", "expectedoutput", "expectedstdout"],
        &["tests[].expected"],
    ),
    (
        &["lang", "languageid", "compiler", "runtime"],
        &["language"],
    ),
    (&["testcases", "cases", "test"], &["tests"]),
    (&["grader", "comparator", "validator"], &["checker"]),
    (&["points", "score"], &["weight"]),
    (&["secret", "private"], &["hidden"]),
    (
        &[
            "cpu",
            "cputime",
            "cputimelimit",
            "cpulimit",
            "time",
            "timelimit",
            "runtimelimit",
            "runcputime",
        ],
        &["cpu_ms", "limits.cpu_ms"],
    ),
    (
        &[
            "wall",
            "walltime",
            "walltimelimit",
            "realtime",
            "timeout",
            "runtimeout",
        ],
        &["wall_ms", "limits.wall_ms", "timeout_s", "wait"],
    ),
    (
        &[
            "memory",
            "mem",
            "memorylimit",
            "memorymb",
            "runmemorylimit",
            "ram",
        ],
        &["memory_kb", "limits.memory_kb"],
    ),
    (
        &["stack", "stacklimit", "stacksize"],
        &["stack_kb", "limits.stack_kb"],
    ),
    (
        &[
            "pids",
            "threads",
            "maxprocesses",
            "maxprocessesandorthreads",
        ],
        &["processes", "limits.processes"],
    ),
    (&["maxfilesize", "filesize"], &["file_kb", "limits.file_kb"]),
    (
        &["outputlimit", "maxoutput", "maxoutputsize"],
        &["output_kb", "limits.output_kb"],
    ),
    (&["argv", "arguments", "commandlinearguments"], &["args"]),
    (
        &[
            "compileroptions",
            "compileoptions",
            "compilerflags",
            "flags",
            "cflags",
        ],
        &["compile_args"],
    ),
    (&["environment", "environ", "envvars"], &["env"]),
    (
        &["callbackurl", "webhook", "webhookurl"],
        &["callback", "url"],
    ),
    (&["tags", "tag"], &["labels", "label"]),
    (&["main", "mainfile", "entry"], &["entrypoint"]),
    (&["ttl", "retention"], &["retention_s"]),
    (&["tokens", "jobids"], &["ids"]),
    (&["submissions"], &["jobs"]),
    (&["status"], &["state"]),
    (&["fields"], &["include"]),
    (&["base64encoded"], &["encoding"]),
    (&["page", "offset", "after"], &["cursor"]),
    (&["perpage", "pagesize", "count"], &["limit"]),
    (&["sort"], &["order"]),
];

/// Returns the name in `known` that a client probably meant by an unknown field or parameter. A
/// limit in the wrong place is suggested with its path.
pub fn field<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    if name.len() > MAX_COMPARED {
        return None;
    }
    let asked = normalized(name);
    let is_there = |place: &str| known.contains(&place.split(['.', '[']).next().unwrap_or(place));
    let places = || SYNONYMS.iter().flat_map(|(_, here)| *here);
    let of_limit = places().find(|here| here.strip_prefix("limits.") == Some(name));
    let other = SYNONYMS
        .iter()
        .filter(|(words, _)| words.contains(&&*asked))
        .flat_map(|(_, here)| *here);
    let mut meant = of_limit.into_iter().chain(other);
    meant
        .find(|here| is_there(here))
        .copied()
        .or_else(|| nearest(name, known.iter().copied()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suggests_fields_for_synonyms_and_typos() {
        let submission = [
            "language", "source", "files", "stdin", "tests", "limits", "env", "callback", "outputs",
        ];
        for (name, meant) in [
            ("source_code", Some("source")),
            ("sourceCode", Some("source")),
            ("code", Some("source")),
            ("input", Some("stdin")),
            ("Language", Some("language")),
            ("langauge", Some("language")),
            ("language_id", Some("language")),
            ("cpu_time_limit", Some("limits.cpu_ms")),
            ("memory_kb", Some("limits.memory_kb")),
            ("callback_url", Some("callback")),
            ("expected_output", Some("tests[].expected")),
            ("colour", None),
            ("", None),
        ] {
            assert_eq!(field(name, &submission), meant, "{name}");
        }
        assert_eq!(
            field("expected_output", &["stdin", "expected"]),
            Some("expected")
        );
        assert_eq!(field("code", &["name", "content"]), Some("content"));
        assert_eq!(field("cpu_time", &["cpu_ms", "wall_ms"]), Some("cpu_ms"));
        assert_eq!(field(&"source".repeat(1000), &submission), None);
    }
}
