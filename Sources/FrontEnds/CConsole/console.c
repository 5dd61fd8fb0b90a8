#include "console.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

// Source: C23, 6.10.4. The build tracks files that are embedded this way, and compiles them at once.
static const covey_text_file files[] = {
    {"icon.svg", (const char *)(const unsigned char[]){
#embed "console/icon.svg" suffix(, 0)
    }},
    {"index.html", (const char *)(const unsigned char[]){
#embed "console/index.html" suffix(, 0)
    }},
    {"lib/api.js", (const char *)(const unsigned char[]){
#embed "console/lib/api.js" suffix(, 0)
    }},
    {"lib/dom.js", (const char *)(const unsigned char[]){
#embed "console/lib/dom.js" suffix(, 0)
    }},
    {"lib/format.js", (const char *)(const unsigned char[]){
#embed "console/lib/format.js" suffix(, 0)
    }},
    {"lib/live.js", (const char *)(const unsigned char[]){
#embed "console/lib/live.js" suffix(, 0)
    }},
    {"lib/names.js", (const char *)(const unsigned char[]){
#embed "console/lib/names.js" suffix(, 0)
    }},
    {"lib/queue.js", (const char *)(const unsigned char[]){
#embed "console/lib/queue.js" suffix(, 0)
    }},
    {"lib/router.js", (const char *)(const unsigned char[]){
#embed "console/lib/router.js" suffix(, 0)
    }},
    {"lib/session.js", (const char *)(const unsigned char[]){
#embed "console/lib/session.js" suffix(, 0)
    }},
    {"lib/stores.js", (const char *)(const unsigned char[]){
#embed "console/lib/stores.js" suffix(, 0)
    }},
    {"lib/tar.js", (const char *)(const unsigned char[]){
#embed "console/lib/tar.js" suffix(, 0)
    }},
    {"lib/tenants.js", (const char *)(const unsigned char[]){
#embed "console/lib/tenants.js" suffix(, 0)
    }},
    {"main.js", (const char *)(const unsigned char[]){
#embed "console/main.js" suffix(, 0)
    }},
    {"style/base.css", (const char *)(const unsigned char[]){
#embed "console/style/base.css" suffix(, 0)
    }},
    {"style/components.css", (const char *)(const unsigned char[]){
#embed "console/style/components.css" suffix(, 0)
    }},
    {"style/layout.css", (const char *)(const unsigned char[]){
#embed "console/style/layout.css" suffix(, 0)
    }},
    {"ui/actions.js", (const char *)(const unsigned char[]){
#embed "console/ui/actions.js" suffix(, 0)
    }},
    {"ui/chart.js", (const char *)(const unsigned char[]){
#embed "console/ui/chart.js" suffix(, 0)
    }},
    {"ui/dialog.js", (const char *)(const unsigned char[]){
#embed "console/ui/dialog.js" suffix(, 0)
    }},
    {"ui/download.js", (const char *)(const unsigned char[]){
#embed "console/ui/download.js" suffix(, 0)
    }},
    {"ui/file-viewer.js", (const char *)(const unsigned char[]){
#embed "console/ui/file-viewer.js" suffix(, 0)
    }},
    {"ui/files.js", (const char *)(const unsigned char[]){
#embed "console/ui/files.js" suffix(, 0)
    }},
    {"ui/log-lines.js", (const char *)(const unsigned char[]){
#embed "console/ui/log-lines.js" suffix(, 0)
    }},
    {"ui/logs.js", (const char *)(const unsigned char[]){
#embed "console/ui/logs.js" suffix(, 0)
    }},
    {"ui/page.js", (const char *)(const unsigned char[]){
#embed "console/ui/page.js" suffix(, 0)
    }},
    {"ui/selection.js", (const char *)(const unsigned char[]){
#embed "console/ui/selection.js" suffix(, 0)
    }},
    {"ui/shell.js", (const char *)(const unsigned char[]){
#embed "console/ui/shell.js" suffix(, 0)
    }},
    {"ui/table.js", (const char *)(const unsigned char[]){
#embed "console/ui/table.js" suffix(, 0)
    }},
    {"ui/terminal.js", (const char *)(const unsigned char[]){
#embed "console/ui/terminal.js" suffix(, 0)
    }},
    {"ui/toast.js", (const char *)(const unsigned char[]){
#embed "console/ui/toast.js" suffix(, 0)
    }},
    {"ui/widgets.js", (const char *)(const unsigned char[]){
#embed "console/ui/widgets.js" suffix(, 0)
    }},
    {"ui/xterm.js", (const char *)(const unsigned char[]){
#embed "console/ui/xterm.js" suffix(, 0)
    }},
    {"views/audit.js", (const char *)(const unsigned char[]){
#embed "console/views/audit.js" suffix(, 0)
    }},
    {"views/backups.js", (const char *)(const unsigned char[]){
#embed "console/views/backups.js" suffix(, 0)
    }},
    {"views/events.js", (const char *)(const unsigned char[]){
#embed "console/views/events.js" suffix(, 0)
    }},
    {"views/images.js", (const char *)(const unsigned char[]){
#embed "console/views/images.js" suffix(, 0)
    }},
    {"views/index.js", (const char *)(const unsigned char[]){
#embed "console/views/index.js" suffix(, 0)
    }},
    {"views/login.js", (const char *)(const unsigned char[]){
#embed "console/views/login.js" suffix(, 0)
    }},
    {"views/networks.js", (const char *)(const unsigned char[]){
#embed "console/views/networks.js" suffix(, 0)
    }},
    {"views/node-actions.js", (const char *)(const unsigned char[]){
#embed "console/views/node-actions.js" suffix(, 0)
    }},
    {"views/nodes.js", (const char *)(const unsigned char[]){
#embed "console/views/nodes.js" suffix(, 0)
    }},
    {"views/overview.js", (const char *)(const unsigned char[]){
#embed "console/views/overview.js" suffix(, 0)
    }},
    {"views/pools.js", (const char *)(const unsigned char[]){
#embed "console/views/pools.js" suffix(, 0)
    }},
    {"views/quotas.js", (const char *)(const unsigned char[]){
#embed "console/views/quotas.js" suffix(, 0)
    }},
    {"views/services.js", (const char *)(const unsigned char[]){
#embed "console/views/services.js" suffix(, 0)
    }},
    {"views/snapshots.js", (const char *)(const unsigned char[]){
#embed "console/views/snapshots.js" suffix(, 0)
    }},
    {"views/task-files.js", (const char *)(const unsigned char[]){
#embed "console/views/task-files.js" suffix(, 0)
    }},
    {"views/task.js", (const char *)(const unsigned char[]){
#embed "console/views/task.js" suffix(, 0)
    }},
    {"views/tasks.js", (const char *)(const unsigned char[]){
#embed "console/views/tasks.js" suffix(, 0)
    }},
    {"views/tokens.js", (const char *)(const unsigned char[]){
#embed "console/views/tokens.js" suffix(, 0)
    }},
    {"views/backup-restore.js", (const char *)(const unsigned char[]){
#embed "console/views/backup-restore.js" suffix(, 0)
    }},
    {"views/secrets.js", (const char *)(const unsigned char[]){
#embed "console/views/secrets.js" suffix(, 0)
    }},
    {"views/stacks.js", (const char *)(const unsigned char[]){
#embed "console/views/stacks.js" suffix(, 0)
    }},
    {"views/trash.js", (const char *)(const unsigned char[]){
#embed "console/views/trash.js" suffix(, 0)
    }},
    {"views/vm-actions.js", (const char *)(const unsigned char[]){
#embed "console/views/vm-actions.js" suffix(, 0)
    }},
    {"views/vm-connections.js", (const char *)(const unsigned char[]){
#embed "console/views/vm-connections.js" suffix(, 0)
    }},
    {"views/vm-create.js", (const char *)(const unsigned char[]){
#embed "console/views/vm-create.js" suffix(, 0)
    }},
    {"views/vm-edit.js", (const char *)(const unsigned char[]){
#embed "console/views/vm-edit.js" suffix(, 0)
    }},
    {"views/vm-files.js", (const char *)(const unsigned char[]){
#embed "console/views/vm-files.js" suffix(, 0)
    }},
    {"views/vm-kernel.js", (const char *)(const unsigned char[]){
#embed "console/views/vm-kernel.js" suffix(, 0)
    }},
    {"views/vm-state.js", (const char *)(const unsigned char[]){
#embed "console/views/vm-state.js" suffix(, 0)
    }},
    {"views/vm-summary.js", (const char *)(const unsigned char[]){
#embed "console/views/vm-summary.js" suffix(, 0)
    }},
    {"views/vm.js", (const char *)(const unsigned char[]){
#embed "console/views/vm.js" suffix(, 0)
    }},
    {"views/vms.js", (const char *)(const unsigned char[]){
#embed "console/views/vms.js" suffix(, 0)
    }},
    {"views/volumes.js", (const char *)(const unsigned char[]){
#embed "console/views/volumes.js" suffix(, 0)
    }},
    {NULL, NULL},
};

const covey_text_file *const covey_console_files = files;
