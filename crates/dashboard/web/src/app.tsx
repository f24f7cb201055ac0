// The frame around every page: navigation, the session, and the keyboard shortcut.

import type { ComponentChildren } from "preact";
import { useEffect, useErrorBoundary, useRef } from "preact/hooks";
import { WORKLOAD_KINDS } from "./api/cluster";
import { engineEvents } from "./api/engine";
import { useLive } from "./api/live";
import { type PartName, useParts } from "./api/parts";
import { identity, type Session, session } from "./api/session";
import { pendingInvitation } from "./api/sign-in";
import { hasStatus, isShared } from "./api/transport";
import { Overlays } from "./components/dialog";
import { Icon, type IconName } from "./components/icon";
import { Empty } from "./components/states";
import { applicationPageAt } from "./pages/application/page";
import { BackupsPage, RestorePage } from "./pages/backups";
import { CertificatesPage } from "./pages/certificates";
import { ContainerPage } from "./pages/container";
import { ContainersPage } from "./pages/containers";
import { DeployPage, RevisionsPage } from "./pages/deploy";
import { ImagesPage, VolumesPage } from "./pages/disk";
import { EditPage } from "./pages/edit";
import { ClaimFilesPage, VolumeFilesPage } from "./pages/files";
import { HostsPage } from "./pages/hosts";
import { NodePage, NodesPage } from "./pages/nodes";
import { OverviewPage } from "./pages/overview";
import { PlanPage } from "./pages/plan";
import { PodPage, PodsPage } from "./pages/pods";
import { RolesPage } from "./pages/roles";
import { RoutesPage } from "./pages/routes";
import { StorePage } from "./pages/store";
import { KeyPage } from "./pages/store-key";
import { AccountPage } from "./pages/team/account";
import { AuditPage } from "./pages/team/audit";
import { PeoplePage, PersonPage } from "./pages/team/people";
import { AuthorizePage, SignInPage } from "./pages/team/sign-in";
import { WorkloadPage, WorkloadsPage } from "./pages/workloads";
import { href, useRoute } from "./router";
import { toggleTheme, useTheme } from "./theme";

/** The groups of the navigation. A page's route is also the name of its icon. */
type Navigation = [string, IconName[]][];

const NAVIGATION: Navigation = [
  ["", ["applications", "deploy", "overview", "routes"]],
  ["Engine", ["containers", "images", "volumes"]],
  ["Cluster", ["nodes", "workloads", "pods", "roles"]],
  ["System", ["backups", "certificates", "store", "hosts", "plan"]],
  ["Team", ["people", "audit"]],
];

/** The pages that need only the site's API. The first two are for everybody. */
const SHARED_PAGES: IconName[] = ["applications", "account", "people", "audit"];

/** The parts of which one must run for a page to be listed. */
const NEEDS: Partial<Record<IconName, PartName[]>> = {
  routes: ["engine", "cluster"],
  containers: ["engine"],
  images: ["engine"],
  volumes: ["engine"],
  nodes: ["cluster"],
  workloads: ["cluster"],
  pods: ["cluster"],
  roles: ["offers"],
  certificates: ["engine", "cluster"],
  store: ["store"],
  hosts: ["cluster"],
  plan: ["plan"],
};

/** The titles that differ from their route. */
const TITLES: Partial<Record<IconName, string>> = { roles: "Mesos roles" };

function pageAt(route: string[], navigation: Navigation): ComponentChildren {
  const [section, first, second, third, fourth] = route;
  const page = section || "applications";
  // A page without rights would add a refusal to the audit log with each poll.
  const isListed = navigation.some(([, pages]) => pages.includes(page as IconName));
  if (isShared ? !isListed : page === "account") return <NoPage />;
  switch (page) {
    case "applications":
      return applicationPageAt(route.slice(1));
    case "overview":
      return <OverviewPage />;
    case "routes":
      return <RoutesPage />;
    case "containers":
      return first ? <ContainerPage name={first} tab={second} /> : <ContainersPage />;
    case "images":
      return <ImagesPage />;
    case "volumes":
      if (first === "engine" && second)
        return <VolumeFilesPage name={second} path={route.slice(3)} />;
      if (!second || !third) return <VolumesPage />;
      return <ClaimFilesPage namespace={second} name={third} path={route.slice(4)} />;
    case "deploy":
      return first ? <RevisionsPage name={first} revision={second} /> : <DeployPage />;
    case "edit":
      if (!first || !third) return <WorkloadsPage />;
      return <EditPage reference={{ kind: first, namespace: second, name: third }} />;
    case "backups":
      return first ? <RestorePage id={first} /> : <BackupsPage />;
    case "certificates":
      return <CertificatesPage />;
    case "nodes":
      return first ? <NodePage name={first} /> : <NodesPage />;
    case "workloads":
      if (!first || !third || !WORKLOAD_KINDS.includes(first)) return <WorkloadsPage />;
      return (
        <WorkloadPage reference={{ kind: first, namespace: second, name: third }} tab={fourth} />
      );
    case "pods":
      if (!second) return <PodsPage />;
      return <PodPage reference={{ kind: "Pod", namespace: first, name: second }} tab={third} />;
    case "roles":
      return <RolesPage />;
    case "store":
      return first ? <KeyPage name={first} /> : <StorePage />;
    case "hosts":
      return <HostsPage />;
    case "plan":
      return <PlanPage />;
    case "account":
      return <AccountPage />;
    case "people":
      return first ? <PersonPage name={first} /> : <PeoplePage />;
    case "audit":
      return <AuditPage />;
    default:
      return <NoPage />;
  }
}

function NoPage() {
  return (
    <Empty icon="search" title="There is no such page" text="Choose one from the navigation." />
  );
}

/** The page on the site's domain. `failure` is that of a return from the provider. */
export function SharedApp({ failure }: { failure?: Error }) {
  const { data, error } = useLive(identity);
  const route = useRoute();
  if (pendingInvitation() || hasStatus(error, 401)) return <SignInPage failure={failure} />;
  if (!data) {
    return (
      error && (
        <main class="gate">
          <Empty icon="warning" title="The site does not answer" error={error} />
        </main>
      )
    );
  }
  if (route[0] === "authorize") return <AuthorizePage user={data} route={route} />;

  const pages = data.role === "admin" ? SHARED_PAGES : SHARED_PAGES.slice(0, 2);
  const facts = { "Signed in as": data.person };
  return <Frame navigation={[["", pages]]} facts={facts} version={data.version} />;
}

/** The page of `isopod dashboard`. */
export function LocalApp() {
  const { data, error } = useLive(session);
  if (!error) return data && <LocalFrame session={data} />;
  return (
    <main class="gate">
      {hasStatus(error, 401) ? (
        <Empty
          icon="lock"
          title="Open the link from your terminal"
          text="Each link works once. Use the newest one that this command printed."
          command="isopod dashboard"
        />
      ) : (
        <Empty
          icon="warning"
          title="The dashboard has stopped"
          text="Start it again, and open its new link."
          command="isopod dashboard"
        />
      )}
    </main>
  );
}

function LocalFrame({ session }: { session: Session }) {
  useLive(engineEvents);
  const [current] = useRoute();
  const parts = useParts(session);
  const isListed = (route: IconName) =>
    route === current || (NEEDS[route]?.some((part) => parts[part]) ?? true);
  const navigation: Navigation = NAVIGATION.map(([group, all]) => [group, all.filter(isListed)]);
  const facts = {
    Engine: session.engine.replace("unix://", ""),
    Cluster: session.cluster?.server.replace("https://", ""),
  };
  return <Frame navigation={navigation} facts={facts} version={session.version} />;
}

interface FrameProps {
  navigation: Navigation;
  /** The lines at the foot of the sidebar. */
  facts: Record<string, string | null | undefined>;
  version: string;
}

function Frame(props: FrameProps) {
  const route = useRoute();
  const address = href(...route);
  const main = useRef<HTMLElement>(null);
  useEffect(() => {
    addEventListener("keydown", focusSearch);
    return () => removeEventListener("keydown", focusSearch);
  }, []);
  // A link within a page disappears with that page, and would take the focus with it.
  useEffect(() => {
    if (address !== href("") && document.activeElement === document.body)
      main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [address]);
  return (
    <div class="frame">
      <button type="button" class="skip" onClick={() => main.current?.focus()}>
        Skip to the content
      </button>
      <Sidebar {...props} current={route[0] || "applications"} />
      <main ref={main} tabIndex={-1}>
        <ErrorBoundary key={address}>{pageAt(route, props.navigation)}</ErrorBoundary>
      </main>
      <Overlays />
    </div>
  );
}

function ErrorBoundary({ children }: { children: ComponentChildren }) {
  const [error] = useErrorBoundary();
  return error ? <Empty icon="warning" title="This page failed" error={error} /> : children;
}

function focusSearch(event: KeyboardEvent): void {
  if (event.key !== "/" || (event.target as Element).matches("input, textarea, select")) return;
  event.preventDefault();
  document.querySelector<HTMLElement>("input[type=search]")?.focus();
}

function Sidebar({ navigation, facts, version, current }: FrameProps & { current: string }) {
  const otherTheme = useTheme() === "dark" ? "light" : "dark";
  const nav = useRef<HTMLElement>(null);
  // On a narrow screen the pages are one row that scrolls.
  useEffect(() => {
    nav.current
      ?.querySelector("[aria-current]")
      ?.scrollIntoView({ block: "nearest", inline: "center" });
  }, [current]);
  return (
    <aside class="sidebar">
      <div class="brand">
        <img src="/icon.svg" alt="" />
        isopod
        <button
          type="button"
          class="compact"
          aria-label={`Use the ${otherTheme} theme`}
          title={`Use the ${otherTheme} theme`}
          onClick={toggleTheme}
        >
          <Icon name="theme" />
        </button>
      </div>
      <nav ref={nav} aria-label="Pages">
        {navigation
          .filter(([, routes]) => routes.length > 0)
          .map(([group, routes]) => (
            <div key={group}>
              {group && <p>{group}</p>}
              {routes.map((route) => (
                <a
                  key={route}
                  href={href(route)}
                  aria-current={route === current ? "page" : undefined}
                >
                  <Icon name={route} />
                  {TITLES[route] ?? route.charAt(0).toUpperCase() + route.slice(1)}
                </a>
              ))}
            </div>
          ))}
      </nav>
      <footer>
        {Object.entries(facts).map(
          ([name, value]) =>
            value && (
              <p key={name} title={value}>
                {name} {value}
              </p>
            ),
        )}
        <p>
          isopod {version} · <a href="/licenses.txt">Licences</a>
        </p>
      </footer>
    </aside>
  );
}
