"""Keep the contents of messages, replies and payloads out of `repr`, because they may be large or private."""


def class_only(value: object) -> str:
    """Show a value as its class, such as `<Login>`. Use it as `attrs.field(repr=class_only)`."""
    return "None" if value is None else f"<{type(value).__qualname__}>"


def struct_repr(record: object, *contents: str) -> str:
    """Return the `repr` of a `Struct`, with `class_only` for the fields named in `contents`."""
    cls = type(record)
    names: tuple[str, ...] = getattr(cls, "__struct_fields__", ())
    shown = (f"{name}={(class_only if name in contents else repr)(getattr(record, name))}" for name in names)
    return f"{cls.__name__}({', '.join(shown)})"
