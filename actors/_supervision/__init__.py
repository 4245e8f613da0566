"""`Backoff`. It is apart from `_model/supervision`, because pickles of this public value name its module."""
