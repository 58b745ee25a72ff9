package config

// largestField returns the largest field of a YAML mapping, and the field's size in bytes. Fields are measured as JSON.
// For fields that take more space in storage, the optional storedSizes map gives the real size by field name.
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
