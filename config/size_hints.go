package config

// largestField returns the largest field of m and its size in bytes. storedSizes holds the sizes of the fields whose
// stored form is larger than their text in the file.
func largestField(m *value, storedSizes map[string]int) (largest field, size int) {
	for _, f := range m.fields {
		if n := max(len(f.val.toJSON()), storedSizes[f.name]); n > size {
			largest, size = f, n
		}
	}
	return largest, size
}

// shrinkHint returns advice on making a job smaller, given the name of its largest key.
func shrinkHint(largestKey string) string {
	switch largestKey {
	case "command", "env":
		return "move the text into a script on the machines"
	case "targets":
		return "name the machines by an expression, or by a nodegroup of the Salt master"
	case "except":
		return "remove past dates, or write spans and yearly dates"
	case "parameters":
		return "use fewer parameters, or shorter patterns"
	}
	return "shorten " + largestKey
}
