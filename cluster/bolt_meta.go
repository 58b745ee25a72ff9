package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
)

// The layout of a bbolt meta page, as far as checkBoltFile needs it. A bbolt file starts with two meta pages,
// which describe the last two transactions. Each has a header, followed by the meta fields.
const (
	// metaHeaderSize is the size in bytes of the header of a bbolt meta page.
	metaHeaderSize = 16
	// metaSize is the size in bytes of the fields of a bbolt meta page, including their checksum.
	metaSize = 64
	// boltMagic is the value of the first field of every bbolt meta page.
	boltMagic = 0xED0CDAED

	metaPageSizeOffset  = 8
	metaPageCountOffset = 40
	metaTxIDOffset      = 48
	metaChecksumOffset  = 56

	minPageSize = 512
	maxPageSize = 64 << 10
)

// checkBoltFile returns the ID of a bbolt file's newest transaction, or 0 if the file is missing or empty. It fails if
// the file was truncated, because bbolt would read past its end. It also fails if a meta page is damaged, because bbolt
// would silently drop that transaction.
func checkBoltFile(path string) (txID uint64, err error) {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 { // bbolt initializes an empty file
		return 0, err
	}

	// The second meta page is one page after the first. If the first doesn't give the page size, try every size.
	first := readBoltMeta(f, 0)
	second := readBoltMeta(f, first.pageSize)
	for size := int64(minPageSize); !first.isValid && !second.isValid && size <= maxPageSize; size *= 2 {
		second = readBoltMeta(f, size)
	}
	newest := first
	if !first.isValid || second.txID > first.txID {
		newest = second
	}

	switch {
	case !newest.isValid:
		return 0, fmt.Errorf("no valid meta page in %d bytes: the file is cut short, damaged or not a Raft log",
			info.Size())
	case first.isDamaged || second.isDamaged:
		return 0, errors.New("a meta page is damaged")
	case info.Size() < newest.minFileSize:
		return 0, fmt.Errorf("the file is cut short: %d bytes of at least %d", info.Size(), newest.minFileSize)
	}
	return newest.txID, nil
}

// boltMeta describes a bbolt file as of one transaction. Its numbers are 0 unless it is valid.
type boltMeta struct {
	// A page is neither valid nor damaged if a power cut may have ruined it while it was being written.
	isValid, isDamaged    bool
	txID                  uint64
	pageSize, minFileSize int64 // in bytes
}

func readBoltMeta(f *os.File, offset int64) boltMeta {
	page := make([]byte, metaHeaderSize+metaSize)
	if _, err := f.ReadAt(page, offset); err != nil {
		return boltMeta{}
	}
	fields := page[metaHeaderSize:]

	hasMagic := binary.NativeEndian.Uint32(fields) == boltMagic
	binary.NativeEndian.PutUint32(fields, boltMagic) // so that the checksum judges only the other fields
	hash := fnv.New64a()
	hash.Write(fields[:metaChecksumOffset])
	hasChecksum := binary.NativeEndian.Uint64(fields[metaChecksumOffset:]) == hash.Sum64()
	if !hasMagic || !hasChecksum {
		// All fields are in one sector, which a power cut leaves old, new or unrecognizable.
		return boltMeta{isDamaged: hasMagic || hasChecksum}
	}

	pageCount := int64(binary.NativeEndian.Uint64(fields[metaPageCountOffset:]))
	pageSize := int64(binary.NativeEndian.Uint32(fields[metaPageSizeOffset:]))
	txID := binary.NativeEndian.Uint64(fields[metaTxIDOffset:])
	return boltMeta{isValid: true, txID: txID, pageSize: pageSize, minFileSize: pageCount * pageSize}
}
