// Package config reads and validates Saltpeter's configuration, which has two parts:
//
//   - The YAML files in the configuration directory apply to the whole cluster. They contain jobs and the sections
//     saltpeter_config, saltpeter_maintenance and saltpeter_notify. [Load] and [Parse] return them as a [Result], and a
//     [Watcher] reloads them when they change.
//   - The settings of one [Node] come from flags, SALTPETER_* environment variables and the node settings file. See
//     [ReadNode].
//
// Saltpeter replaces an earlier program, the Python Saltpeter, and accepts its files. They are therefore parsed as YAML
// 1.1, the way PyYAML parses them. The exception is a key that expects a string: it gets the text as written, even if
// YAML would convert it (3.10, yes, 0123). If YAML reads a number in a surprising way (010 is 8, 1:30 is 90), a warning
// shows both interpretations.
//
// Loading does not stop at the first problem. It collects every problem as a [model.Diagnostic] with the file, line,
// column and a suggested fix. Messages and quoted source lines never contain values that may be secret, such as
// environment variables and passwords. Some problems are errors only if they are new; see [Result.CheckAgainst].
//
// The package guarantees that:
//
//   - A Result without errors contains complete jobs, sorted by name, and all their schedules compile.
//   - The same files produce the same Result.
//   - An empty or unreadable directory is an error. It never means "no jobs".
//
// The caller owns the goroutine that runs [Watcher.Run]. Each load also starts a temporary goroutine and waits for it,
// so that a panic or a timeout can be reported as an error.
package config
