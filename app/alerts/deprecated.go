package alerts

// Watch is the former name of [Watcher].
//
// Deprecated: Use [Watcher].
type Watch = Watcher
