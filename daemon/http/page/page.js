// Polls page.json, and shows it. The daemon alone decides the health. The page has three states:
//
//    waiting   no answer yet, or the last one is old because the browser has slept
//    live      the last request was answered
//    silent    the last request failed or timed out
//
// Unless it is live, the figures are grey, and every verdict among them reads "unknown".
import {byteAxis, Chart, latencyAxis} from "./chart.js";
import {ago, clock, count, duration, fill, html, latency, name, rate, size, table} from "./text.js";

const POLL_MS = 1000, TIMEOUT_MS = 4000;
const $ = id => document.getElementById(id);
const none = text => html("p", "muted", text);
const capital = text => text[0].toUpperCase() + text.slice(1);

// ---- Health

const VERDICTS = {
  ok: ["Healthy", "Nothing needs attention."],
  degraded: ["Degraded", "The store works, but needs attention."],
  failed: ["Failed", "fsync cannot succeed, or reads do not return current data."],
};

function showVerdict(state, verdict, summary, reasons = []) {
  const withCode = text => text.split("`").map((part, i) => i % 2 ? html("code", "", part) : part);

  $("health").className = state;
  document.title = `${verdict} · protofs`;
  fill($("verdict"), verdict);
  fill($("summary"), summary);
  fill($("reasons"), ...reasons.map(({text, cause}) =>
    html("li", "", ...withCode(text), cause && name(cause))));
}

// ---- Tiles: each function returns a label, a value, a detail and perhaps a tone

const CLOUD_TROUBLES = {
  waiting: "the upload is retrying",
  paused: "the upload is paused",
  fenced: "another owner writes to the bucket",
  failed: "the upload has failed",
};

function cloudTile({cloud: own, cluster, health}, live) {
  const cloud = cluster?.upload ?? own;  // a follower shows its leader's
  const label = cloud?.state === "following" ? "Replica lag" : "Upload";

  if (!cloud)
    return [label, "None", "no bucket is configured"];
  if (!live)
    return [label, "Unknown", ""];
  const seconds = cloud.seconds_behind;
  const behind = `${seconds < 10 ? `${seconds.toFixed(1)} s` : duration(seconds)} behind`;
  const tone = health.reasons.some(({reason}) => /^cloud_|^stale$/.test(reason)) ? "degraded" : "";
  if (cloud.state === "following")
    return [label, behind, `at manifest ${cloud.manifest}`, tone];
  if (cloud.state === "reading")
    return [label, "Not known here", cluster ? "the leader has not reported it" : "this mount is read-only", tone];
  if (cloud.state in CLOUD_TROUBLES)
    return [label, seconds ? behind : capital(cloud.state), CLOUD_TROUBLES[cloud.state], "degraded"];
  if (cloud.state === "idle")
    return [label, "Up to date", "everything is uploaded", tone];
  return [label, behind, `${size(cloud.bytes_behind)} to upload`, tone];
}

function roleTile({cloud, cluster, clone, read_only}, live) {
  if (!live)
    return ["Role", "Unknown", ""];
  if (cluster)
    return ["Role", cluster.role === "writer" ? "Leader" : "Follower",
      `member ${cluster.node}, term ${cluster.term}`];
  if (cloud?.state === "following")
    return ["Role", "Read replica", "follows its bucket"];
  const role = cloud && !read_only ? "Owner" : "Standalone";
  return ["Role", clone ? "Clone" : role, read_only ? "read-only" : "read-write"];
}

function storedTile({bytes_stored, files}) {
  return ["Stored", size(bytes_stored), files === null ? "" : count(files, "file")];
}

function diskTile({disk_total_bytes: total, disk_available_bytes: free, disk_full_days: days}) {
  if (!total)
    return ["Disk free", "Unknown", ""];
  return ["Disk free", size(free),
    days !== null && days < 365 ? `full in ${duration(days * 86400)}` : `of ${size(total)}`];
}

function showTiles(status, live) {
  fill($("tiles"), ...[cloudTile, roleTile, storedTile, diskTile].map(tile => {
    const [label, value, detail, tone] = tile(status, live);
    return html("div", "", html("dt", "", label), html("dd", `value ${tone ?? ""}`, value),
      html("dd", "muted", detail));
  }));
}

// ---- Space

// Only an illustration: the text beside a bar has its figures.
function bar(classes, total, parts) {
  return html("div", classes, ...parts.filter(({bytes}) => bytes > 0).map(({bytes, colour}) => {
    const part = html("span", colour);
    part.style.width = `${(100 * bytes / total).toFixed(1)}%`;
    return part;
  }));
}

function meter(label, used, total) {
  return total > 0 && html("div", "",
    none(`${label}: ${size(used)} used, ${size(Math.max(total - used, 0))} free`),
    bar("bar thin", total, [{bytes: used, colour: "grey"}]));
}

function composition(status) {
  if (status.live_bytes === null)
    return [none("The files cannot be counted while their metadata is damaged or only in the bucket.")];
  const parts = [
    {label: "Files", colour: "blue", bytes: status.live_bytes - status.snapshot_bytes},
    {label: "Snapshots", colour: "purple", bytes: status.snapshot_bytes},
    {label: "Garbage", colour: "orange", bytes: status.garbage_bytes},
    {label: "Atoms", colour: "teal", bytes: status.atom_bytes},
    {label: "Cache", colour: "grey", bytes: status.cloud?.cache_bytes ?? 0},
  ];
  return [
    bar("bar", parts.reduce((sum, part) => sum + part.bytes, 0), parts),
    html("dl", "parts", ...parts.map(({label, colour, bytes}) =>
      html("div", "", html("dt", `key ${colour}`, label), html("dd", "", size(bytes))))),
  ];
}

function showSpace(status) {
  fill($("space"), ...composition(status),
    status.bytes_remote > 0 && none(`${size(status.bytes_remote)} of this is only in the bucket.`),
    meter("Quota", status.quota_used_bytes, status.quota_bytes),
    meter("disk_max", status.disk_used_bytes, status.disk_max_bytes),
    meter("Whole disk", status.disk_total_bytes - status.disk_available_bytes, status.disk_total_bytes));
}

function showBucket({cloud}, live) {
  $("bucket").hidden = !cloud;
  if (!cloud || !live) {
    fill($("usage"), none("Unknown."));
    return;
  }
  const parts = [
    {label: "Live", colour: "blue", bytes: cloud.live_bytes},
    {label: "History", colour: "orange", bytes: cloud.history_bytes},
  ];
  const figure = (classes, label, bytes) =>
    html("div", "", html("dt", classes, label), html("dd", "", bytes === null ? "Unknown" : size(bytes)));
  fill($("usage"), bar("bar", cloud.live_bytes + cloud.history_bytes, parts),
    html("dl", "parts", ...parts.map(({label, colour, bytes}) => figure(`key ${colour}`, label, bytes)),
      figure("", "Uploaded in 24 h", cloud.daily_upload_bytes)),
    none(["reading", "following", "fenced"].includes(cloud.state) ? "Only the mount that uploads has these figures."
      : `Bytes as stored. History is deleted after bucket_keep. The last 24 hours had ${count(cloud.daily_requests ?? 0, "request")}.`));
}

// ---- Members, snapshots, the store and errors

// A member's tone, state and lag.
function memberState(member, {cluster, health}, live) {
  if (live && member.node === cluster.writer)
    return ["ok", "leading", "–"];
  if (live && member.node === cluster.node) { // only its leader measures a follower's lag
    if (!cluster.writer)
      return ["failed", "no leader", "–"];
    const lags = health.reasons.some(({reason}) => reason === "behind" || reason === "learner");
    return lags ? ["degraded", "catching up", "–"] : ["ok", "following", "–"];
  }
  if (!live || !member.known)
    return ["unknown", "unknown", "–"];
  if (!member.connected)
    return ["failed", "unreachable", "–"];
  return [...(member.level ? ["ok", "in sync"] : ["degraded", "catching up"]), size(member.bytes_behind)];
}

function showMembers(status, live) {
  const {cluster} = status;

  $("cluster").hidden = !cluster;
  if (!cluster)
    return;
  const rows = cluster.members.map(member => {
    const [tone, state, lag] = memberState(member, status, live);
    const role = member.node === cluster.writer ? "leader" : member.votes ? "follower" : "learner";
    return [[name(member.address), " ", member.node === cluster.node && html("span", "muted short", "(this one)")],
      member.node, role, html("span", `state ${tone}`, state), lag];
  });
  fill($("members"),
    table([["Address"], ["ID", "short optional"], ["Role", "short"], ["State", "short"], ["Lag", "number"]], rows));
}

function showExport({nfs}, live) {
  $("nfs").hidden = !nfs;
  if (!nfs)
    return;
  const state = live ? nfs.state : "unknown";
  const tone = {serving: "ok", standby: "ok", starting: "degraded", down: "failed"}[state] ?? "unknown";
  fill($("export"), table([["Directory"], ["Address"], ["State", "short"]],
    [[name(nfs.path), name(nfs.address), html("span", `state ${tone}`, state)]]));
}

// The browser's local time, in a form that --at accepts in any time zone.
function atTime(seconds) {
  const east_min = -new Date(seconds * 1000).getTimezoneOffset();
  const iso = (s) => new Date(s * 1000).toISOString();
  const offset = (east_min < 0 ? "-" : "+") + iso(Math.abs(east_min) * 60).slice(11, 16);

  return `${iso(seconds + east_min * 60).slice(0, 19).replace("T", " ")} ${offset}`;
}

// How far back `protofs revert` can go, and what limits that.
function reachNotes(status, now_ms) {
  const {oldest_snapshot_seconds: oldest, undo_deleted_seconds: deleted} = status;
  const keep = status.cloud?.keep_seconds;

  return [
    oldest > 0 && html("p", "", `You can go back to ${atTime(oldest)} (`, ago(oldest * 1000, now_ms), ")."),
    keep > 0 && html("p", "", `The bucket's history covers up to ${duration(keep)}.`),
    deleted > 0 && html("p", "", "Earlier versions were deleted to free space, last ", ago(deleted * 1000, now_ms), "."),
  ];
}

function showSnapshots({snapshots, status, now_ms}) {
  const rows = snapshots.map(snapshot => [name(snapshot.name),
    snapshot.scheduled ? "schedule" : "user", ago(snapshot.time_ms, now_ms)]);
  const older = (status.snapshots ?? 0) - rows.length;
  const notes = reachNotes(status, now_ms);

  if (rows.length === 0)
    fill($("snapshots"), ...notes, none(status.snapshots === null ? "Unknown." : "None. mkdir in .protofs/snap/ takes one."));
  else
    fill($("snapshots"), ...notes, table([["Name"], ["By", "short"], ["Taken", "number"]], rows),
      older > 0 && none(`${count(older, "older snapshot")}: see protofs snapshot list.`));
}

function scrubFacts(status, now_ms) {
  const {corrupt_bytes: corrupt, lost_bytes: lost, scrub_timestamp_seconds: ended} = status;
  const found = ["verified", "repaired", "corrupt", "skipped"].filter(what => status[`scrub_${what}_bytes`] > 0)
    .map(what => `, ${size(status[`scrub_${what}_bytes`])} ${what}`).join("");

  return [
    ["Last scrub", ...(ended ? [ago(ended * 1000, now_ms), found] : ["none yet"]),
      status.scrub_in_progress && `; in progress, at ${size(status.scrub_progress_bytes)}`],
    corrupt + lost > 0 &&
      ["Damage", `${size(corrupt)} corrupt, ${size(lost)} lost: see `, html("code", "", "protofs status -v")],
  ];
}

function showStore({status, now_ms}) {
  const {cloud, cluster} = status;
  const waits = {cloud: "the bucket", quorum: "a majority of the members", local: "the local disk"};
  const facts = [
    ["UUID", name(status.store)],
    ["Opened", ago(Date.parse(status.opened), now_ms), status.recovered && ", after a crash"],
    ...scrubFacts(status, now_ms),
    status.read_only && ["Read-only", status.read_only_reason],
    cloud && ["Bucket", name(cloud.url)],
    cloud && ["Objects", cloud.encrypted ? "encrypted" : "not encrypted by protofs", cloud.compressed && ", compressed"],
    cloud && !status.read_only && ["fsync waits for", waits[cloud.durability] ?? cloud.durability],
    cluster && ["Failover by", cluster.coordinator === "etcd" ? "etcd" : "election"],
  ];
  fill($("store"), ...facts.filter(Boolean).flatMap(([label, ...value]) =>
    [html("dt", "", label), html("dd", "", ...value)]));
}

// ERRORS is the text of .ctl/errors. A line that starts with neither a time nor "now" continues a name.
function showErrors({errors, now_ms}) {
  const entries = errors.replace(/\n$/, "").split(/\n(?=\d{4}-\S+Z |now, )/).filter(Boolean).reverse();
  const rows = entries.map(entry => {
    const [, time, text] = entry.match(/^(?:(\d{4}-\S+Z) |now, )?(.*)$/s);
    return [time ? ago(Date.parse(time), now_ms) : "now", name(text)];
  });
  fill($("errors"), rows.length ? table([["When", "short"], ["What"]], rows) : none("None."));
}

// ---- Polling

const charts = [
  new Chart($("disk-chart"), [{key: "write", label: "Write", colour: "blue"},
    {key: "read", label: "Read", colour: "orange"}], rate, byteAxis),
  new Chart($("cloud-chart"), [{key: "upload", label: "Up", colour: "teal"},
    {key: "download", label: "Down", colour: "purple"}], rate, byteAxis),
  new Chart($("fsync-chart"), [{key: "fsync_p50_seconds", label: "Median", colour: "blue"},
    {key: "fsync_p99_seconds", label: "99th percentile", colour: "orange"}], latency, latencyAxis),
];

let last = null; // the last answer, and when it came

function showFigures(live) {
  if (!last)
    return;
  const {data} = last;

  $("figures").hidden = false;
  $("figures").classList.toggle("stale", !live);
  $("cloud-chart").hidden = !data.status.cloud;
  fill($("mountpoint"), name(data.mountpoint));
  fill($("updated"), `${live ? "Live" : "Last answer"} · ${clock(last.at_ms)}`);
  showTiles(data.status, live);
  showSpace(data.status);
  showBucket(data.status, live);
  showMembers(data.status, live);
  showExport(data.status, live);
  showSnapshots(data);
  showStore(data);
  showErrors(data);
  for (const chart of charts)
    chart.show(data.timeline, live);
}

function waitIfOld() {
  if ($("health").className === "silent" || (last && Date.now() - last.at_ms < POLL_MS + TIMEOUT_MS))
    return;
  showVerdict("unknown", "Waiting", "The daemon has not answered yet.");
  showFigures(false);
}

async function ask() {
  const response = await fetch("page.json", {signal: AbortSignal.timeout(TIMEOUT_MS)});
  if (!response.ok)
    throw new Error(`It replies with status ${response.status}.`, {cause: response});
  return response.json();
}

async function poll() {
  try {
    waitIfOld();
    last = {data: await ask(), at_ms: Date.now()};
    const {state, reasons} = last.data.status.health;
    showFigures(true);
    showVerdict(state, ...VERDICTS[state], reasons);
  } catch (error) {
    const why = error.cause ? error.message : "It has stopped, hangs, or cannot be reached.";
    showVerdict("silent", "The daemon does not answer",
      `${why}${last ? ` The figures below are from ${clock(last.at_ms)}.` : ""} This page keeps trying.`);
    showFigures(false);
  } finally {
    setTimeout(poll, POLL_MS);
  }
}

document.querySelector("main").hidden = false;
document.addEventListener("visibilitychange", waitIfOld);
poll();
