// Explains a VM's state in words, as `covey vm explain` does.

const ENDINGS = {
  stopped: "it was stopped on request",
  poweredOff: "the guest powered off",
  rebooted: "the guest rebooted",
  crashed: "the guest crashed",
  vmmDied: "its VMM exited",
  startFailed: "it failed to start",
  unhealthy: "it was unhealthy",
  hostDown: "its host shut down",
  suspended: "it was suspended",
};

const READY_WHEN = {
  booted: "its VMM is running",
  agent: "the guest agent responds",
  image: "the image's init or entrypoint has started",
  probe: "its probe succeeds",
};

function condition(vm, type) {
  return vm.status.conditions.find((candidate) => candidate.type === type);
}

/** @type {(...phases: string[]) => (vm: object) => boolean} */
export function inPhase(...phases) {
  return (vm) => phases.includes(vm.status.phase);
}

/** @type {(vm: object) => string} Its phase, or `suspended`. */
export function vmState({ status }) {
  return status.phase === "stopped" && status.suspended ? "suspended" : status.phase;
}

/** @type {(vm: object) => boolean} */
export function isReady(vm) {
  return vm.status.phase === "running" && condition(vm, "Ready")?.state === "true";
}

/** @type {(vm: object) => boolean} Whether its guest agent responds. */
export function hasAgent(vm) {
  return isReady(vm) || (vm.status.phase === "running" && vm.status.timeline.some(({ stage }) => stage === "agent"));
}

/** @type {(vm: object) => boolean} Whether it waits for a node with room. */
export function isUnscheduled(vm) {
  return condition(vm, "Scheduled")?.state === "false";
}

/** @type {(vm: object) => object[]} The conditions that are not as they should be, except for readiness. */
export function notableConditions(vm) {
  const isHealthy = ({ type, state }) => ["Healthy", "BackedUp", "SharedKernel"].includes(type) && state === "true";
  return vm.status.conditions.filter((candidate) => candidate.type !== "Ready" && !isHealthy(candidate));
}

/** @type {(vm: object) => string} Why it is in its phase. */
export function vmReason(vm) {
  const { spec, status } = vm;
  switch (status.phase) {
    case "pending":
      return !status.node || isUnscheduled(vm)
        ? "it is waiting for the scheduler" : "the node has not started processing it";
    case "scheduled":
    case "preparing":
      return "the node is preparing its resources";
    case "starting":
      return "its VMM is starting";
    case "running":
      return isReady(vm) ? "it is ready" : `it is ready when ${READY_WHEN[spec.ready]}`;
    case "paused":
      return spec.pool ? "it is idle in its pool" : "its vCPUs are paused";
    case "stopping":
      return "it is shutting down";
    case "stopped":
    case "failed":
      if (spec.sleeps) return "it sleeps until a connection or a session wakes it";
      if (status.suspended) return "its memory is saved for the next start";
      if (status.lastEnd === "programExited") return `its command exited with code ${status.exitCode ?? 0}`;
      return ENDINGS[status.lastEnd] ?? "it has not been started yet";
    case "deleting":
      return "it is being deleted";
    default:
      return status.conditions.some(({ reason }) => reason === "NodeSilent")
        ? "its node sends no heartbeats" : "the node cannot determine the state of its VMM";
  }
}

/** @type {(vm: object) => string | undefined} What needs attention, if anything. */
export function vmProblem(vm) {
  if (inPhase("failed", "unknown")(vm)) return vm.status.lastError?.message ?? vmReason(vm);
  if (isUnscheduled(vm) && vm.spec.wanted !== "stopped") return condition(vm, "Scheduled").message;
  const health = condition(vm, "Healthy");
  return vm.status.phase === "running" && health?.state === "false" ? health.message : undefined;
}
