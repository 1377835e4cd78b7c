package archive

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"slices"
)

// An etcd snapshot is a bbolt database, which stores each bucket as a B+tree of pages. The bbolt
// library can read only a file on disk. Using it would require a decrypted copy of the backup,
// including its Secrets, on the local disk. This reader therefore parses a stream, which it reads
// once for each level of the trees.
//
// These constants describe version 2 of the file format (go.etcd.io/bbolt/internal/common).
const (
	boltMagic   = 0xed0cdaed
	boltVersion = 2

	pageHeaderSize   = 16
	elementSize      = 16 // in branch and leaf pages
	bucketHeaderSize = 16
	metaSize         = 64
	maxPageSize      = 1 << 20

	branchPage    = 1
	leafPage      = 2
	bucketElement = 1
)

var (
	errUnknownFormat = errors.New("unknown database format")
	errDamaged       = errors.New("the database is damaged")
)

var le = binary.LittleEndian

// boltReader visits the entries of the top-level buckets of a database.
type boltReader struct {
	open func() (io.ReadCloser, error)
	size int64 // length of the stream, in bytes
	// visit is called for each key-value pair, in no particular order. It must not keep the slices,
	// because their memory is reused.
	visit func(bucket string, key, value []byte) error

	pageSize uint64
	next     []pageRef // the pages of the tree level that is read next
}

// pageRef identifies a page of a bucket. The bucket "" is the root, which lists the other buckets.
type pageRef struct {
	id     uint64
	bucket string
}

// read calls b.visit for every key-value pair in the database. It returns errUnknownFormat or
// errDamaged if the database can't be parsed.
func (b *boltReader) read() error {
	if err := b.pass(b.readMeta); err != nil {
		return err
	}
	const maxDepth = 32 // a greater depth means that the pages form a cycle
	for depth := 0; len(b.next) > 0; depth++ {
		if depth == maxDepth {
			return errDamaged
		}
		if err := b.pass(b.readLevel); err != nil {
			return err
		}
	}
	return nil
}

func (b *boltReader) pass(read func(io.Reader) error) error {
	r, err := b.open()
	if err != nil {
		return err
	}
	defer r.Close()
	err = read(r)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errDamaged
	}
	return err
}

// readMeta finds the database's root page. The file starts with two meta pages that each point to a
// root. readMeta uses the newest meta page that has a valid checksum.
func (b *boltReader) readMeta(r io.Reader) error {
	var newest uint64
	for i := range 2 {
		page := make([]byte, pageHeaderSize+metaSize)
		if _, err := io.ReadFull(r, page); err != nil {
			return err
		}
		meta := page[pageHeaderSize:]
		if i == 0 {
			if le.Uint32(meta) != boltMagic || le.Uint32(meta[4:]) != boltVersion {
				return errUnknownFormat
			}
			if b.pageSize = uint64(le.Uint32(meta[8:])); b.pageSize < uint64(len(page)) || b.pageSize > maxPageSize {
				return errDamaged
			}
			if err := skip(r, b.pageSize-uint64(len(page))); err != nil {
				return err
			}
		}
		sum := fnv.New64a()
		sum.Write(meta[:56])
		if transaction := le.Uint64(meta[48:]); sum.Sum64() == le.Uint64(meta[56:]) && transaction >= newest {
			newest, b.next = transaction, []pageRef{{id: le.Uint64(meta[16:])}}
		}
	}
	if len(b.next) == 0 {
		return errDamaged
	}
	return nil
}

// readLevel reads the pages of one tree level. It sorts them by position in the file, because the
// stream can only be read forward.
func (b *boltReader) readLevel(r io.Reader) error {
	level := b.next
	b.next = nil
	slices.SortFunc(level, func(x, y pageRef) int { return cmp.Compare(x.id, y.id) })
	var position uint64 // in pages
	var page []byte
	pages := uint64(b.size) / b.pageSize
	for _, ref := range level {
		if ref.id < position || ref.id >= pages {
			return errDamaged
		}
		if err := skip(r, (ref.id-position)*b.pageSize); err != nil {
			return err
		}
		var header [pageHeaderSize]byte
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return err
		}
		position = ref.id + 1 + uint64(le.Uint32(header[12:])) // a large page continues in overflow pages
		if le.Uint64(header[:]) != ref.id || position > pages {
			return fmt.Errorf("%w at page %d", errDamaged, ref.id)
		}
		size := int((position - ref.id) * b.pageSize)
		page = append(slices.Grow(page[:0], size), header[:]...)[:size]
		if _, err := io.ReadFull(r, page[pageHeaderSize:]); err != nil {
			return err
		}
		if err := b.readPage(ref.bucket, page); err != nil {
			return err
		}
	}
	return nil
}

func (b *boltReader) readPage(bucket string, page []byte) error {
	if len(page) < pageHeaderSize {
		return errDamaged
	}
	kind, count := le.Uint16(page[8:]), int(le.Uint16(page[10:]))
	if kind != branchPage && kind != leafPage || pageHeaderSize+count*elementSize > len(page) {
		return errDamaged
	}
	for i := range count {
		element := page[pageHeaderSize+i*elementSize:]
		if kind == branchPage {
			b.next = append(b.next, pageRef{le.Uint64(element[8:]), bucket})
		} else if err := b.readEntry(bucket, element); err != nil {
			return err
		}
	}
	return nil
}

// readEntry reads a leaf element. Its offsets are relative to the element itself.
func (b *boltReader) readEntry(bucket string, element []byte) error {
	keyStart := uint64(le.Uint32(element[4:]))
	valueStart := keyStart + uint64(le.Uint32(element[8:]))
	end := valueStart + uint64(le.Uint32(element[12:]))
	if end > uint64(len(element)) {
		return errDamaged
	}
	key, value := element[keyStart:valueStart], element[valueStart:end]
	switch {
	case le.Uint32(element)&bucketElement == 0:
		return b.visit(bucket, key, value)
	case bucket != "" || len(key) == 0 || len(value) < bucketHeaderSize: // etcd has no nested buckets
		return errDamaged
	case le.Uint64(value) == 0: // a small bucket is stored inline
		return b.readPage(string(key), value[bucketHeaderSize:])
	}
	b.next = append(b.next, pageRef{le.Uint64(value), string(key)})
	return nil
}

func skip(r io.Reader, n uint64) error {
	if s, ok := r.(io.Seeker); ok {
		_, err := s.Seek(int64(n), io.SeekCurrent)
		return err
	}
	_, err := io.CopyN(io.Discard, r, int64(n))
	return err
}
