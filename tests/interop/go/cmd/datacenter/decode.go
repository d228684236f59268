package main

import (
	"hash/crc32"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	"proconsul.test/interop/peer"
)

// The load shares the machine with the servers, so responses and events are read in place, and only as far as needed.

// instance is what a watcher keeps of a service instance: the numbers that identify writes, and a checksum of the content.
type instance struct {
	node, generation, checkVersion, nodeVersion int32
	sum                                         uint32
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (i *instance) add(text []byte)     { i.sum += crc32.Checksum(text, castagnoli) }
func (i *instance) setPort(port uint64) { i.sum += uint32(port) }
func (i *instance) digest() uint64      { return uint64(i.sum) * uint64(2*i.node+1) }
func (i *instance) key() instanceKey    { return instanceKey{i.node, i.generation} }

func (i *instance) addPair(key, value []byte) {
	i.sum += crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

func (i *instance) setNode(name []byte) {
	i.node = int32(trailingNumber(name))
	i.add(name)
}

func (i *instance) setID(id []byte) {
	i.generation = int32(trailingNumber(id))
	i.add(id)
}

func (i *instance) addCheck(id, status, output []byte) {
	if string(id) == livenessID {
		i.nodeVersion = int32(trailingNumber(output))
	} else {
		i.checkVersion = int32(trailingNumber(output))
	}
	i.addPair(id, status)
	i.addPair(id, output)
}

// packed is one complete msgpack value. A value of another type than expected reads as empty.
type packed []byte

// next splits off the first value.
func next(b []byte) (packed, []byte) {
	var w peer.Walker
	w.Await(1)
	used, _ := w.Feed(b)
	return b[:used], b[used:]
}

// content returns what follows the type and length of a string, array or map.
func (p packed) content() []byte {
	if len(p) == 0 {
		return nil
	}
	switch b := p[0]; {
	case b >= 0x80 && b < 0xc0:
		return p[1:]
	case b == 0xc4 || b == 0xd9:
		return p[2:]
	case b == 0xc5 || b == 0xda || b == 0xdc || b == 0xde:
		return p[3:]
	case b == 0xc6 || b == 0xdb || b == 0xdd || b == 0xdf:
		return p[5:]
	}
	return nil
}

// number reads an integer that is not negative.
func (p packed) number() (n uint64) {
	if len(p) == 0 {
		return 0
	}
	if p[0] < 0x80 {
		return uint64(p[0])
	}
	for _, b := range p[1:] {
		n = n<<8 | uint64(b)
	}
	return n
}

func (p packed) items() iter.Seq[packed] {
	return func(yield func(packed) bool) {
		for rest := p.content(); len(rest) > 0; {
			var item packed
			if item, rest = next(rest); !yield(item) {
				return
			}
		}
	}
}

func (p packed) fields() iter.Seq2[[]byte, packed] {
	return func(yield func([]byte, packed) bool) {
		for rest := p.content(); len(rest) > 0; {
			var key, value packed
			key, rest = next(rest)
			if value, rest = next(rest); !yield(key.content(), value) {
				return
			}
		}
	}
}

func (p packed) field(name string) packed {
	for key, value := range p.fields() {
		if string(key) == name {
			return value
		}
	}
	return nil
}

// packedInstance reads one entry of a response of Health.ServiceNodes.
func packedInstance(entry packed) (one instance) {
	for part, record := range entry.fields() {
		if string(part) == "Checks" {
			for check := range record.items() {
				one.addCheck(check.field("CheckID").content(), check.field("Status").content(), check.field("Output").content())
			}
			continue
		}
		isNode := string(part) == "Node"
		for key, value := range record.fields() {
			switch {
			case isNode && string(key) == "Node":
				one.setNode(value.content())
			case isNode && string(key) == "Address":
				one.add(value.content())
			case !isNode && string(key) == "ID":
				one.setID(value.content())
			case string(key) == "Port":
				one.setPort(value.number())
			case string(key) == "Tags":
				for tag := range value.items() {
					one.add(tag.content())
				}
			case string(key) == "Meta":
				for name, text := range value.fields() {
					one.addPair(name, text.content())
				}
			}
		}
	}
	return one
}

// protoFields yields the fields of a protobuf message, up to the first malformed one.
func protoFields(b []byte) iter.Seq2[protowire.Number, peer.Value] {
	return func(yield func(protowire.Number, peer.Value) bool) {
		for len(b) > 0 {
			field, kind, tag := protowire.ConsumeTag(b)
			if tag < 0 {
				return
			}
			var value peer.Value
			var size int
			switch kind {
			case protowire.VarintType:
				value.Number, size = protowire.ConsumeVarint(b[tag:])
			case protowire.BytesType:
				value.Bytes, size = protowire.ConsumeBytes(b[tag:])
			default:
				size = protowire.ConsumeFieldValue(field, kind, b[tag:])
			}
			if size < 0 || !yield(field, value) {
				return
			}
			b = b[tag+size:]
		}
	}
}

func protoField(b []byte, wanted protowire.Number) peer.Value {
	for field, value := range protoFields(b) {
		if field == wanted {
			return value
		}
	}
	return peer.Value{}
}

// protoInstance reads a CheckServiceNode.
func protoInstance(b []byte) (one instance) {
	const node, service, check = 1, 2, 3
	for part, record := range protoFields(b) {
		if part == check {
			one.addCheck(protoField(record.Bytes, 2).Bytes, protoField(record.Bytes, 4).Bytes, protoField(record.Bytes, 6).Bytes)
			continue
		}
		for field, value := range protoFields(record.Bytes) {
			switch {
			case part == node && field == 2:
				one.setNode(value.Bytes)
			case part == service && field == 2:
				one.setID(value.Bytes)
			case part == service && field == 7:
				one.setPort(value.Number)
			case part == node && field == 3, part == service && field == 4: // the address; a tag
				one.add(value.Bytes)
			case field == 6: // an entry of Meta, in both messages
				one.addPair(protoField(value.Bytes, 1).Bytes, protoField(value.Bytes, 2).Bytes)
			}
		}
	}
	return one
}
