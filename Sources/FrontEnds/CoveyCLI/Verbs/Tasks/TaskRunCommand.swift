internal import ArgumentParser
internal import CoveyClient
internal import CoveyModel
internal import Glibc

extension TaskSchedule.Overlap: ExpressibleByArgument {}

/// `covey task run`.
struct TaskRunCommand: Verb {
    static let configuration = CommandConfiguration(
        commandName: "run", abstract: "Queue a command that runs to completion in a fresh VM.",
        discussion: """
            Prints the command's output, and exits with its code: 124 after a timeout, 125 if it could not run, 130 if \
            it was cancelled, and 1 for an array with failed tasks. Ctrl-C cancels the task. The image and the command \
            are written as for `covey run`.

            A task runs at least once, and never in two VMs at the same time. If its node is lost it runs again \
            elsewhere, which does not count against --retries.

            Example: covey task run --retries 2 --collect /out debian sh -c 'mkdir /out && date >/out/now'
            Example: covey task run -d --count 100 --parallel 10 debian printenv COVEY_TASK_INDEX
            """)

    @Option(help: "Name of the task (default: generated).") var name: String?
    @Option(.labels, short: "l", note: "Use KEY=VALUE.") var label: [KeyValue] = []
    @Option(.description) var description: String?
    @Flag(.cold) var cold = false
    @Flag(name: .shortAndLong, help: "Print the task's name instead of waiting for it.") var detach = false
    @Option(help: "Restore each VM from this snapshot, instead of using an image.") var snapshot: String?
    @Option(help: "Take each VM from this pool, instead of using an image.") var pool: String?

    @OptionGroup(title: "Task options") var options: Options
    @OptionGroup(title: "Resource options") var resources: MachineOptions.Resources
    @OptionGroup(title: "Storage options") var storage: MachineOptions.Storage
    @OptionGroup(title: "Network options") var networks: MachineOptions.Networking
    @OptionGroup(title: "Process options") var environment: EnvironmentOptions
    @OptionGroup(title: "Process options") var runtime: MachineOptions.Runtime
    @OptionGroup(title: "Process options") var process: CommandOptions
    @OptionGroup(title: "Placement options") var placement: SchedulingOptions
    @OptionGroup(title: "Global options") var global: GlobalOptions

    @Argument(help: "The image, such as debian or busybox. Omit it with --snapshot or --pool.")
    var image: String?

    @Argument(parsing: .postTerminator, help: "The command and its arguments; -- is optional.")
    var command: [String] = []

    struct Options: ParsableArguments, Sendable {
        @Option(help: "Kill the command after this time in each attempt, such as 30m.") var timeout: DurationArgument?
        @Option(.stopSignal) var stopSignal: String?
        @Option(help: "Time between the stop signal and SIGKILL (default: 10s).") var stopTimeout: GracePeriod?
        @Option(help: "Run a command that fails again, up to this many times.") var retries = 0
        @Option(help: "Pause before the first retry; it doubles with each (default: 1s).") var retryDelay:
            DurationArgument?
        @Option(help: "Keep this file or directory of the VM for `covey task cp`. Repeatable.") var collect: [String] =
            []
        @Option(help: "Keep the result, logs and files for this long (default: 7d).") var keep: DurationArgument?
        @Option(help: "Run an array of this many tasks, with COVEY_TASK_INDEX from 0.") var count: Int?
        @Option(help: "Run at most this many tasks of the array at once.") var parallel: Int?
        @Option(help: "Start only after this task has succeeded. Repeatable.") var after: [String] = []
        @Option(help: "Run on a schedule, such as '30 2 * * *' or @hourly. Implies -d.") var cron: String?
        @Option(help: "Time zone of --cron, such as Europe/Berlin (default: UTC).") var timezone: String?
        @Option(help: "What to do if the previous run has not finished (default: skip).") var overlap:
            TaskSchedule.Overlap?

        func validate() throws {
            if cron == nil, timezone != nil || overlap != nil {
                throw ValidationError("--timezone and --overlap require --cron")
            }
        }

        var model: TaskOptions {
            var model = TaskOptions()
            (model.timeoutMilliseconds, model.retries) = (timeout?.duration.wholeMilliseconds, retries)
            if let retryDelay { model.retryDelayMilliseconds = retryDelay.duration.wholeMilliseconds }
            if let keep { model.keepMilliseconds = keep.duration.wholeMilliseconds }
            (model.collect, model.count, model.parallel) = (collect, count, parallel)
            model.schedule = cron.map { TaskSchedule(cron: $0, timeZone: timezone ?? "UTC", overlap: overlap ?? .skip) }
            return model
        }
    }

    func exitCode(of error: CoveyError) -> Int32 { error.relayExitCode }

    func validate() throws {
        switch [image, snapshot, pool].count(where: { $0 != nil }) {
        case 0: throw ValidationError("Missing expected argument '<image>'")
        case 1: return
        default: throw ValidationError("use only one of an image, --snapshot and --pool")
        }
    }

    func perform() async throws -> Int32 {
        try options.model.check()
        return try await global.connect { client in
            let submission = try await request(client)
            let kernel = MissingKernel(request: submission.machine, quiet: global.quiet)
            let task = try await MissingVolumes(request: submission.machine, quiet: global.quiet).reporting(client) {
                try await kernel.importing(client) {
                    try await client.tasks.submit(submission, steps: MissingVolumes.steps)
                }
            }
            guard detach || options.cron != nil else { return try await follow(task, client).reportResult() }
            try global.printed.mutated(task, name: task.metadata.name)
            return 0
        }
    }

    /// The VM's options, without its command and files.
    func machineRequest() throws -> MachineRequest {
        var vm = MachineRequest(image: image ?? "")
        (vm.name, vm.labels, vm.placement) = (name, label.map, placement.placement)
        (vm.environment, vm.stopTimeout) = (try environment.variables(), options.stopTimeout?.duration)
        resources.apply(to: &vm)
        try storage.apply(to: &vm)
        try networks.apply(to: &vm)
        try runtime.apply(to: &vm)
        (vm.description, vm.cold, vm.runtimeOptions.stopSignal) = (description, cold, options.stopSignal)
        return vm
    }

    private func request(_ client: CoveyClient) async throws -> TaskRequest {
        var vm = try machineRequest()
        vm.files = try await HostFile.load(storage.file, userData: storage.userData, name: name)
        var (found, snapshot): (Image?, String?) = (nil, snapshot)
        if let image {
            found = try await MissingImage(name: image, quiet: global.quiet).fetch(client)
        } else if let source = snapshot, let node = vm.placement.node.take() {
            snapshot = try await client.snapshot(source, on: node, quiet: global.quiet)
        }
        vm.program = try await process.program(command, image: found, client: client)
        var request = TaskRequest(vm)
        (request.snapshot, request.pool, request.options, request.after) = (
            snapshot, pool, options.model, options.after
        )
        return request
    }

    /// The first signal cancels the task, and the second stops waiting for that.
    private func follow(_ task: BatchTask, _ client: CoveyClient) async throws -> BatchTask {
        let (signals, output) = (SignalStream([SIGINT, SIGTERM]), try TaskOutput(client, quiet: global.quiet))
        defer { signals.stop() }
        return try await withThrowingTaskGroup(of: BatchTask.self) { group in
            group.addTask {
                let ended = try await output.follow(task)
                try output.checkComplete(ended)
                return ended
            }
            group.addTask {
                var received = signals.signals.makeAsyncIterator()
                if await received.next() != nil { _ = try await client.tasks.cancel("\(task.metadata.id)") }
                _ = await received.next()
                throw CoveyError(.cancelled, "task \(task.metadata.name) is being cancelled")
            }
            defer { group.cancelAll() }
            return try await group.next() ?? task
        }
    }
}
