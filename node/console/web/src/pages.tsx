/** The pages of the console. */
import type { JSX } from "preact";

import { ApiPage } from "./ApiPage";
import { hasScope, hasTokens, isAdmin, isEndUser, maySubmit, rights } from "./api/session";
import { ClusterPage } from "./cluster/ClusterPage";
import { EnvironmentsPage } from "./environments/EnvironmentsPage";
import { FilesPage } from "./files/FilesPage";
import { JobPage } from "./jobs/JobPage";
import { JobsPage } from "./jobs/JobsPage";
import { LanguagesPage } from "./languages/LanguagesPage";
import { ProblemPage } from "./problems/ProblemPage";
import { ProblemsPage } from "./problems/ProblemsPage";
import { ResultsPage } from "./problems/ResultsPage";
import { SubmissionsPage } from "./problems/SubmissionsPage";
import { RunPage } from "./run/RunPage";
import { SessionPage } from "./sessions/SessionPage";
import { SessionsPage } from "./sessions/SessionsPage";
import { SolvePage } from "./solve/SolvePage";
import { texts } from "./texts";
import { SCOPES } from "./tokens/token";
import { lazy } from "./ui/lazy";
import { UsagePage } from "./usage/UsagePage";

const RejudgingsPage = lazy(() => import("./rejudgings/RejudgingsPage"));
const TokensPage = lazy(() => import("./tokens/TokensPage"));

/** A page, and whether the user may see it. */
interface Page {
  title: string;
  isAllowed: () => boolean;
  /** Place of its link in the header; among the tabs by default. */
  place?: () => "tabs" | "account" | "none";
  show: (path: string[]) => JSX.Element;
}

const always = (): boolean => true;
const isPermanent = (): boolean => !isEndUser.value;
const mayRun = (): boolean => maySubmit.value && hasScope("jobs");
/** Students and others who only run programs rarely need these pages. */
const technical = () => (rights.value?.role === "submit" ? "account" : "tabs");

/** The pages in the order of the navigation. */
export const pages = new Map<string, Page>([
  ["run", { title: texts.navigation.run, isAllowed: mayRun, show: () => <RunPage /> }],
  [
    "jobs",
    {
      title: texts.navigation.jobs,
      isAllowed: () => hasScope("jobs"),
      show: ([id]) => (id ? <JobPage id={id} key={id} /> : <JobsPage />),
    },
  ],
  [
    "sessions",
    {
      title: texts.navigation.sessions,
      isAllowed: () => hasScope("sessions"),
      show: ([id]) => (id ? <SessionPage id={id} key={id} /> : <SessionsPage />),
    },
  ],
  [
    "environments",
    {
      title: texts.environments.title,
      isAllowed: () => hasScope("environments"),
      show: () => <EnvironmentsPage />,
    },
  ],
  [
    "problems",
    {
      title: texts.navigation.problems,
      isAllowed: () => hasScope("problems") || hasScope("jobs"),
      show: ([name]) => (name ? <ProblemPage name={name} key={name} /> : <ProblemsPage />),
    },
  ],
  [
    "solve",
    {
      title: texts.solve.title,
      isAllowed: mayRun,
      place: () => "none",
      show: ([name]) => (name ? <SolvePage name={name} key={name} /> : <ProblemsPage />),
    },
  ],
  [
    "results",
    {
      title: texts.problems.results.title,
      isAllowed: always,
      place: () => "none",
      show: () => <ResultsPage />,
    },
  ],
  [
    "rejudgings",
    {
      title: texts.rejudgings.title,
      isAllowed: () => isPermanent() && hasScope("problems"),
      place: () => "none",
      show: (path) => <RejudgingsPage path={path} />,
    },
  ],
  [
    "submissions",
    {
      title: texts.problems.submissions,
      isAllowed: () => hasScope("jobs"),
      place: () => "none",
      show: () => <SubmissionsPage />,
    },
  ],
  [
    "files",
    {
      title: texts.navigation.files,
      isAllowed: () => hasScope("files"),
      show: () => <FilesPage />,
    },
  ],
  [
    "usage",
    {
      title: texts.usage.title,
      isAllowed: isPermanent,
      place: technical,
      show: () => <UsagePage />,
    },
  ],
  [
    "tokens",
    {
      title: texts.tokens.title,
      isAllowed: () => isAdmin.value && hasTokens.value && SCOPES.every(hasScope),
      show: () => <TokensPage />,
    },
  ],
  [
    "cluster",
    {
      title: texts.navigation.cluster,
      isAllowed: isPermanent,
      place: technical,
      show: () => <ClusterPage />,
    },
  ],
  [
    "languages",
    {
      title: texts.navigation.languages,
      isAllowed: always,
      place: technical,
      show: () => <LanguagesPage />,
    },
  ],
  [
    "api",
    { title: texts.navigation.api, isAllowed: always, place: technical, show: () => <ApiPage /> },
  ],
]);

/** Returns the name of the first page in the header that the user may see. */
export function firstPage(): string {
  const first = [...pages].find(([, page]) => page.isAllowed() && page.place?.() !== "none");
  return first?.[0] ?? "api";
}
