#!/usr/bin/env python3
"""Runs the manual's configuration for verl and the guide's training with TRL, in the real frameworks.

Usage: trainers.py URL MODEL

It needs verl, TRL and the client, as installed by pip. MODEL is a small chat model such as HuggingFaceTB/SmolLM2-135M-Instruct.
"""

import asyncio
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

DOCS = Path(__file__).parents[2] / "docs"
TESTS = json.dumps({"fn_name": "f", "inputs": [[1], [2]], "outputs": [2, 4]})
SCORES = {"return 2 * n": 1.0, "return 2": 0.5, "exit()": 0.0}


def block(page: str, kind: str, word: str = "") -> str:
    """Returns the first block of a page that is of this kind and has the word."""
    blocks = re.findall(rf"^```{re.escape(kind)}\n(.*?)^```", (DOCS / page).read_text(), re.MULTILINE | re.DOTALL)
    return str(next(text for text in blocks if word in text))


async def score_with_verl(config: Any, model: str) -> list[float]:
    import numpy
    import torch
    from transformers import AutoTokenizer
    from verl import DataProto
    from verl.trainer.ppo.reward import load_reward_manager

    tokenizer = AutoTokenizer.from_pretrained(model)
    manager = load_reward_manager(config, tokenizer)
    scores = []
    for body in SCORES:
        tokens = torch.tensor([tokenizer.encode(f"```python\ndef f(n): {body}\n```")])
        # verl has no grader of its own for this source, so nothing can run outside the cluster.
        columns = {"data_source": numpy.array(["none"], object), "reward_model": numpy.array([{"ground_truth": TESTS}])}
        data = DataProto.from_dict({"responses": tokens, "attention_mask": torch.ones_like(tokens)}, columns)
        scores.append((await manager.run_single(data))["reward_score"])
    return scores


def check_verl(url: str, model: str, directory: Path) -> None:
    from hydra import compose, initialize_config_dir, initialize_config_module

    def local(text: str) -> str:
        return re.sub(r"http://node\d:8080", url, text)

    head = "hydra: {searchpath: [pkg://verl.trainer.config]}\ndefaults: [ppo_trainer, _self_]\n"
    (directory / "own.yaml").write_text(head + local(block("reference/rewards.md", "yaml")))
    with initialize_config_dir(str(directory), version_base=None):
        configs = {"YAML": compose("own")}
    words = shlex.split(local(block("reference/rewards.md", "sh", "main_ppo")).partition("…")[2].replace("\\\n", ""))
    further = ["reward.reward_manager.name=dapo", "reward.custom_reward_function.name=compute_score_with_reason"]
    with initialize_config_module("verl.trainer.config", version_base=None):
        configs["command line"] = compose("ppo_trainer", words)
        configs["dapo with reasons"] = compose("ppo_trainer", [*words, *further])
    for name, config in configs.items():
        scores = asyncio.run(score_with_verl(config, model))
        print(f"verl, {name}: {scores}", flush=True)
        assert scores == list(SCORES.values())


def check_trl(url: str, model: str, directory: Path) -> None:
    for kind in "json file=problems.jsonl", "python file=prepare.py", "python file=train.py":
        (directory / kind.partition("=")[2]).write_text(block("guides/score-samples.md", kind))
    for command in ["prepare.py"], ["train.py", model]:
        subprocess.run([sys.executable, *command], cwd=directory, env={**os.environ, "QUORUN_URL": url}, check=True)
    [state] = directory.glob("trained/checkpoint-*/trainer_state.json")
    steps = [step for step in json.loads(state.read_text())["log_history"] if "reward" in step]
    print("TRL, reward and gradient of each step:", [(step["reward"], step["grad_norm"]) for step in steps])
    assert any(step["reward"] > 0 and step["grad_norm"] > 0 for step in steps)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    for check in check_verl, check_trl:
        with tempfile.TemporaryDirectory() as temporary:
            check(sys.argv[1], sys.argv[2], Path(temporary))
