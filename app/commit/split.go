package commit

// maxPartBytes limits the variable-size content of one command. A log entry holds 256 KiB.
const maxPartBytes = 200 << 10

// Split divides a list into consecutive parts that each fit into one command. The size function returns an element's
// size in bytes. An element that is too large by itself gets its own part.
func Split[T any](list []T, size func(T) int) [][]T {
	var parts [][]T
	start, partSize := 0, 0
	for i, v := range list {
		if n := size(v); i > start && partSize+n > maxPartBytes {
			parts = append(parts, list[start:i])
			start, partSize = i, n
		} else {
			partSize += n
		}
	}
	if start < len(list) {
		parts = append(parts, list[start:])
	}
	return parts
}
