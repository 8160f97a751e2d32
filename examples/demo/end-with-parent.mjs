// Preloaded into every child process, so that the children exit if the demo is killed.
process.on('disconnect', () => process.kill(process.pid, 'SIGTERM'));
// The IPC channel alone must not keep a finished child alive.
process.channel?.unref();
