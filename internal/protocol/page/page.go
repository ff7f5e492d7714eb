// Package page bounds the size of a message that has a part of a long list.
package page

// Bytes is the size at which a page ends. Its last item may exceed that, but a page stays far below the largest message.
const Bytes = 1 << 20

// Budget counts the bytes of one page. The zero value is an empty page.
type Budget struct {
	Unlimited bool // the page is never full, because the receiver can't ask for another
	spent     int
}

// Spend adds the size of an item.
func (b *Budget) Spend(bytes int) { b.spent += bytes }

// Full reports whether the page should get no more items.
func (b *Budget) Full() bool { return !b.Unlimited && b.spent >= Bytes }
