//! `quorun bench languages`: compares the cluster with the plain toolchain of each language.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Args;
use clap::builder::PossibleValuesParser;
use http::Method;
use quorun_cli::out;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};

use super::TargetArgs;
use super::baseline::image_of;
use super::client::Nodes;

/// Every solution prints the three most frequent words of its input, which is this line 20 times.
const LINE: &str = "b a c a b a d\n";
const EXPECTED: &str = "a 60\nb 40\nc 20\n";

/// Numbers of test cases.
const CASES: [usize; 2] = [1, 20];

/// Time for one solution.
const PATIENCE: Duration = Duration::from_secs(90);

/// A program, and the commands that a simple judge would use for it.
struct Solution {
    /// Its language, and possibly a variant after a hyphen.
    name: &'static str,
    file: &'static str,
    source: &'static str,
    comment: &'static str,
    compile: &'static str,
    run: &'static str,
}

macro_rules! solutions {
    ($($name:literal $file:literal $comment:literal $compile:literal $run:literal;)*) => {
        &[$(Solution {
            name: $name,
            file: $file,
            source: include_str!(concat!("../solutions/", $file)),
            comment: $comment,
            compile: $compile,
            run: $run,
        }),*]
    };
}

const SOLUTIONS: &[Solution] = solutions! {
    "python" "main.py" "#" "" "python3 main.py";
    "javascript" "main.js" "//" "" "node main.js";
    "typescript" "main.ts" "//" "tsc --target es2022 --module commonjs --skipLibCheck main.ts" "node main.js";
    "java" "Main.java" "//" "javac Main.java" "java Main";
    "ruby" "main.rb" "#" "" "ruby main.rb";
    "perl" "main.pl" "#" "" "perl main.pl";
    "php" "main.php" "//" "" "php main.php";
    "c" "main.c" "//" "gcc -O2 -o main main.c -lm" "./main";
    "cpp" "main.cpp" "//" "g++ -O2 -std=c++20 -o main main.cpp" "./main";
    "cpp-headers" "headers.cpp" "//" "g++ -O2 -std=gnu++20 -o main headers.cpp" "./main";
    "go" "main.go" "//" "go build -o main main.go" "./main";
    "rust" "main.rs" "//" "rustc --edition 2021 -O -o main main.rs" "./main";
    "bash" "main.sh" "#" "" "bash main.sh";
};

/// Compare a cluster with the plain toolchain of each language.
///
/// A small solution that nobody has seen before is judged by 1 and by 20 test cases. In turn, the
/// usual commands compile it and run it as often, in a container of the same image on this machine.
/// The cluster's time is that of the whole request; the other is taken inside the container.
#[derive(Args, Debug)]
pub struct LanguagesArgs {
    #[command(flatten)]
    target: TargetArgs,
    /// Number of rounds, of which the medians are shown
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u16).range(1..), value_name = "N")]
    rounds: u16,
    /// Solutions to compare, with commas [default: all]
    #[arg(long, value_delimiter = ',', value_name = "NAME", value_parser = PossibleValuesParser::new(SOLUTIONS.iter().map(|solution| solution.name)))]
    only: Vec<String>,
}

/// Runs the benchmark, and prints its table as Markdown.
pub async fn languages(args: &LanguagesArgs) -> anyhow::Result<()> {
    let nodes =
        Nodes::new(&args.target.url).map_err(|error| quorun_client::error::usage(&error))?;
    // The container ends with its stdin.
    let mut shell = Command::new("docker")
        .args([
            "run",
            "--rm",
            "-i",
            "--network=none",
            "--tmpfs=/tmp:exec",
            "--env=HOME=/tmp",
            "--",
            &image_of(&nodes).await?,
            "bash",
            "-e",
        ])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("start docker for the plain toolchains")?;
    out::write(b"| solution | 1 case, ms | plain | ratio | 20 cases, ms | plain | ratio |\n| --- | --- | --- | --- | --- | --- | --- |\n")?;
    let is_wanted = |solution: &&Solution| {
        args.only.is_empty() || args.only.iter().any(|name| name == solution.name)
    };
    let (mut products, mut count) = ([1.0_f64; 2], 0.0);
    for solution in SOLUTIONS.iter().filter(is_wanted) {
        for node in 0..nodes.len() {
            solution.in_cluster(&nodes, node, 1).await?;
        }
        solution.plainly(&mut shell, 1).await?;
        let mut cells = Vec::new();
        for (cases, product) in CASES.into_iter().zip(&mut products) {
            let mut rounds = Vec::new();
            for node in (0..nodes.len()).cycle().take(args.rounds.into()) {
                let cluster = solution.in_cluster(&nodes, node, cases).await?;
                let plain = solution.plainly(&mut shell, cases).await?;
                rounds.push([cluster, plain, cluster / plain]);
            }
            let [cluster, plain, ratio] = [0, 1, 2].map(|column| {
                rounds.sort_by(|a, b| a[column].total_cmp(&b[column]));
                rounds[rounds.len() / 2][column]
            });
            *product *= ratio;
            cells.push(format!("{cluster:.0} | {plain:.0} | {ratio:.2}"));
        }
        count += 1.0;
        out::write(format!("| {} | {} |\n", solution.name, cells.join(" | ")).as_bytes())?;
    }
    let [one, many] = products.map(|product| product.powf(1.0 / count));
    out::write(format!("| geometric mean | | | {one:.2} | | | {many:.2} |\n").as_bytes())?;
    Ok(())
}

impl Solution {
    fn unseen(&self) -> String {
        format!("{}{} {}\n", self.source, self.comment, uuid::Uuid::now_v7())
    }

    /// Returns the milliseconds that a node takes.
    async fn in_cluster(&self, nodes: &Nodes, node: usize, cases: usize) -> anyhow::Result<f64> {
        let tests = vec![json!({ "stdin": LINE.repeat(20), "expected": EXPECTED }); cases];
        let body = json!({ "language": self.name.split('-').next(), "source": self.unseen(), "tests": tests }).to_string();
        let began = Instant::now();
        let answer = nodes
            .send(
                node,
                Method::POST,
                "/v1/jobs?wait=60",
                None,
                body.into(),
                PATIENCE,
            )
            .await;
        let answer = answer.map_err(|error| anyhow::anyhow!("{}", error.text()))?;
        let took = began.elapsed();
        let job: Value = serde_json::from_slice(&answer.body).context("the answer of the node")?;
        ensure!(
            job["verdict"] == "accepted",
            "{} was not accepted: {:.1000}",
            self.name,
            job.to_string()
        );
        Ok(took.as_secs_f64() * 1000.0)
    }

    /// Returns the milliseconds that the plain commands take.
    async fn plainly(&self, shell: &mut Child, cases: usize) -> anyhow::Result<f64> {
        let Self {
            file, compile, run, ..
        } = self;
        let (source, input) = (self.unseen(), LINE.repeat(20));
        let script = format!(
            "cd \"$(mktemp -d)\"; echo -n '{input}' > input; cat > {file} << 'END'\n{source}END\n\
             began=${{EPOCHREALTIME/./}}\n\
             {compile} >&2 < /dev/null\n\
             for _ in {{1..{cases}}}; do {run} < input > output; done\n\
             took=$((${{EPOCHREALTIME/./}} - began))\n\
             echo -n '{EXPECTED}' | cmp - output >&2; rm -r ./*; echo $took\n"
        );
        let (stdin, stdout) = shell
            .stdin
            .as_mut()
            .zip(shell.stdout.as_mut())
            .context("the pipes of docker")?;
        let mut line = String::new();
        let exchange = async {
            stdin.write_all(script.as_bytes()).await?;
            BufReader::new(stdout).read_line(&mut line).await
        };
        let failed = || format!("the plain toolchain has failed for {}", self.name);
        tokio::time::timeout(PATIENCE, exchange)
            .await
            .with_context(failed)?
            .with_context(failed)?;
        Ok(line.trim().parse::<f64>().with_context(failed)? / 1000.0)
    }
}
