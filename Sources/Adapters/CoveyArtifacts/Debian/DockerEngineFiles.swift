/// Starts Docker's engine in an image without an init.
enum DockerEngineFiles {
    // dockerd would give up on a containerd of its own after 15 s, which an emulated VM can exceed.
    private static let boot = """
        #!/bin/sh
        exec >/var/log/docker.log 2>&1
        rm -rf /run/containerd /run/docker /run/docker.pid /run/docker.sock
        containerd --log-level warn &
        until [ -S /run/containerd/containerd.sock ]; do sleep 0.2; done
        mtu=$(cat /sys/class/net/eth0/mtu) || mtu=1500
        exec dockerd --containerd /run/containerd/containerd.sock --mtu "$mtu" \\
            --default-network-opt "bridge=com.docker.network.driver.mtu=$mtu"

        """

    private static let client = """
        #!/bin/sh
        # Waits for the engine during the first three minutes after boot.
        while [ "$(cut -d . -f 1 /proc/uptime)" -lt 180 ]; do
            curl -s -m 180 -o /dev/null --unix-socket /run/docker.sock http://localhost/_ping && break
            sleep 1
        done
        exec /usr/bin/docker "$@"

        """

    static func write(to tree: RootTree) throws {
        try tree.write("etc/covey/boot", boot, mode: 0o755)
        try tree.write("usr/local/bin/docker", client, mode: 0o755)
    }
}
