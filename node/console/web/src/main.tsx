/** Starts the console. */
import { render } from "preact";

import "./styles/base.css";
import "./styles/controls.css";
import "./styles/pages.css";
import "./styles/run.css";
import "./styles/solve.css";
import "./styles/environments.css";
import "./styles/tokens.css";

import { App } from "./App";
import { resume } from "./run/current";
import { start } from "./start";

void start();
resume();
render(<App />, document.body);
