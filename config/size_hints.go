package config

// largestField returns the largest field of the mapping m, and its size in bytes as JSON. Some fields take more space
// once they are stored. storedSizes gives their real sizes by name, and may be nil.
func largestField(m *yamlValue, storedSizes map[string]int) (largest yamlField, size int) {
	for _, f := range m.fields {
		fieldSize := max(len(f.val.toJSON()), storedSizes[f.name])
		if fieldSize > size {
			largest, size = f, fieldSize
		}
	}
	return largest, size
}

// hintForLargestJobKey returns advice on making a job smaller, given the name of its largest key.
func hintForLargestJobKey(largestKey string) string {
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
