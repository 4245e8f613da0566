"""`Mailbox`. It is apart from `_model/mailbox`, because pickles of this public value name its module."""
