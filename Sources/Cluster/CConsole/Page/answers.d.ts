// SPDX-License-Identifier: Apache-2.0
// The parts of the API's answers that the page reads. /v1/openapi.json has them whole.

type Query = Record<string, string | number | boolean | undefined>;
type Amount = { packets: number; bytes: number };
type Table<Item> = { items: Item[]; count: number };
type Problem = { object: string; reason: string; remedy: string };
type Session = { who: string; role: string; cluster: string; node?: string; revision: number; hasLeader: boolean };

type Trouble = { hosts: string[]; tenant?: string; port?: string; cause: string; remedy?: string; isWarning: boolean };
type HostRow = {
    name: string;
    datapath: string;
    ports: number;
    tunnels: number;
    encryptedTunnels: number;
    unreached: string[];
    isDrained?: boolean;
};
type UplinkRow = { port: string; host: string; peer?: string; state: string; accepted: number; announced: number };
type Overview = { problems: Trouble[]; count: number; hosts: HostRow[]; uplinks: UplinkRow[] };
type Cluster = {
    leader?: string;
    failureTolerance: number;
    nodes: { name: string; role: string; isLeader: boolean; version: string; status: string; isDrained?: boolean }[];
};
type Published = {
    vip?: string;
    origin?: string;
    owner: string;
    hosts: string[];
    address?: string;
    protocol: string;
    ports: string;
    targets: string;
    workload?: string;
    pool?: string;
};
type Workload = {
    origin?: string;
    port: string;
    host?: string;
    interface?: string;
    state: string;
    mac?: string;
    addresses: string[];
    groups: string[];
};
type Virtual = {
    announcedBy?: string[];
    vip?: string;
    origin?: string;
    router: string;
    address: string;
    protocol: string;
    ports: string[];
    pool: string;
    members: { state: string; health: string }[];
};
type Series = { stepSeconds: number; passed: Amount[]; dropped: Amount[]; leftOut: number; silent: string[] };

type SearchRow = {
    kind: string;
    name: string;
    addresses: string[];
    groups: string[];
    host?: string;
    state?: string;
    origin?: string;
};
type Device = {
    name: string;
    kind: string;
    isEnabled: boolean;
    subnets: string[];
    links: string[];
    exits: string[];
    addresses: string[];
    hasNAT: boolean;
    ungrouped?: number;
    groups: string[];
    states: { state: string; count: number }[];
    machines: SearchRow[];
    /** Added by the page. */
    services?: Service[];
};
/** A published port or VIP. Its server is a workload if it has `targets`, and otherwise a pool. */
type Service = { ports: string; at: string; server: string; targets?: string; pool?: Virtual; origin?: string };
/** The fields of the trace form. */
type Probe = { from?: string; to?: string; service?: string; source?: string };
type Denial = {
    list: "in" | "out" | "rules";
    objects: string[];
    rule: string;
    protocol: string;
    source: string;
    destination: string;
    port?: number;
    icmpType?: number;
    domain?: string;
    isQuery?: boolean;
    connection?: object;
};
type AllowProposal = { denials: Denial[]; edits: Edit[] };
type Trace = {
    steps: string[][];
    verdict: string;
    next: Trace[];
    denial?: Denial;
    origins?: string[];
    summary?: string[][];
};
type Packets = {
    host?: string;
    from?: string;
    to?: string;
    source?: string;
    destination?: string;
    protocol?: string;
    port?: number;
    verdict: string;
    reason?: string;
    rule?: string;
    isSummary: boolean;
    fromOrigin?: string;
    toOrigin?: string;
    vipOrigin?: string;
    policies?: string[];
    policyRules?: Record<string, string>;
    domain?: string;
    query?: string;
    ruleOwner?: string;
    fromRole?: string;
    toRole?: string;
};
type Sighting = { what: Packets; first: number; last: number; amount: Amount };
type PortStatus = {
    state: string;
    problem?: string;
    counts: { direction: string; reason?: string; rule?: string; amount: Amount }[];
    leases: { address: string }[];
    names: string[];
    connections: { connection: string; state: string }[];
    silent: string[];
};
type RuleCount = { list: string; rule: string; text: string; packets: number };
type RouteRow = { to: string; from?: string; via: string[]; port?: string; origin: string };

type End = { kind: string; names: string[]; count: number; addresses: string[]; origins?: string[] };
type Opening = {
    from: End;
    to: End;
    services: string[];
    family?: string;
    sourcePort?: number;
    rules: string[];
    connections?: number;
};
type PlanItem = { action: string; kind: string; name: string; changes: string[] };
type Plan = {
    items: PlanItem[];
    revision: number;
    note?: string;
    disconnects?: string[];
    isProtected?: boolean;
    failures?: string[];
    impact?: { opens: Opening[]; closes: Opening[]; gaps: string[] };
    breaches?: { expectation: string; evidence: string; isCertain: boolean }[];
};
type Edit = {
    action: "create" | "add" | "set" | "remove" | "delete";
    kind: string;
    name: string;
    fields?: object;
    list?: string;
    items?: object[];
    before?: string;
    cascade?: boolean;
};
type Change = {
    revision: number;
    time: string;
    who: string;
    origin?: string;
    isAutomatic: boolean;
    confirmSeconds?: number;
    items: PlanItem[];
    count: number;
};

type Rule = { id: string; match?: Record<string, string[]>; action?: string; description?: string };
type ListedCredential = { name?: string; id?: string; role: string; expires?: string };
type Member = { workload?: string; address: string; port?: number; state: string; weight: number };
type MemberStatus = {
    member: Member;
    selector?: Member;
    workload?: string;
    views: { health: string; reason?: string; connections: number; isDrained?: boolean }[];
};
/** An object of any kind. */
type Stored = {
    name: string;
    revision: number;
    enabled?: boolean;
    addresses?: string[];
    mac?: string;
    host?: string;
    interface?: string;
    peer?: string;
    owner?: string;
    origin?: string;
    security?: string[];
    inbound?: string;
    outbound?: string;
    egress?: string;
    subnets?: string[];
    outside?: string;
    mtu?: number;
    in?: Rule[];
    out?: Rule[];
    rules?: Rule[];
    nat?: Rule[];
    floating?: { address: string; target: string }[];
    algorithm?: string;
    kind?: string;
    description?: string;
    labels?: Record<string, string>;
    container?: string;
    hostBridge?: string;
    drained?: boolean;
    workloads?: { name: string; security?: string[]; address?: string[] }[];
    publish?: {
        protocol?: string;
        port: string;
        to?: string;
        pool?: string;
        target?: number;
        hosts?: string[];
        address?: string;
    }[];
    members?: Member[];
};

type Collection = "ports" | "bridges" | "routers" | "security-groups" | "chains" | "pools";
/** The answers to GET, by their path below /v1. */
type Answers = {
    overview: Overview;
    cluster: Cluster;
    vips: Table<Virtual>;
    routes: Table<RouteRow>;
    traffic: Series;
    published: Table<Published>;
    workloads: Table<Workload>;
    tenants: { items: { name: string }[] };
    map: { devices: Device[]; count: number };
    search: Table<SearchRow>;
    "node/trace": Trace;
    observe: { items: Sighting[]; leftOut: number; silent: string[] };
    "port-status": PortStatus;
    "rule-counts": { items: RuleCount[]; silent: string[] };
    reach: { items: Opening[]; gaps: string[] };
    history: Change[];
    "node/roles": { roles: { kind: string; name: string; canMove: boolean }[]; workloads: string[] };
    "cluster/keys": ListedCredential[];
    "cluster/tokens": ListedCredential[];
};
type Answer<Path> = Path extends keyof Answers ? Answers[Path]
    : Path extends Collection ? { items: Stored[] }
    : Path extends `pools/${string}/members` ? MemberStatus[]
    : Path extends `history/${number}/undo` ? Plan
    : Stored;
