package config

// largestField returns the field of m that takes the most room, and its size in bytes. expanded has the sizes of the
// fields that are stored longer than they are written.
func largestField(m *value, expanded map[string]int) (largest field, size int) {
	for _, f := range m.fields {
		if n := max(len(f.val.written()), expanded[f.name]); n > size {
			largest, size = f, n
		}
	}
	return largest, size
}

// shrinkHint returns advice for a job whose largest key is key.
func shrinkHint(key string) string {
	switch key {
	case "command", "env":
		return "move the text into a script on the machines"
	case "targets":
		return "name the machines by an expression, or by a nodegroup of the Salt master"
	case "except":
		return "remove past dates, or write spans and yearly dates"
	case "parameters":
		return "use fewer parameters, or shorter patterns"
	}
	return "shorten " + key
}
