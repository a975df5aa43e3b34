"""Prints the public surface of the Python client, in the format of internal/testutil/released."""

import dataclasses
import inspect

import lockstep_kms
import lockstep_kms.envelope

SPECIAL = ("__init__", "__enter__", "__exit__")


def listing(subject, names):
    print(f"{subject}: {' '.join(sorted(names)) or '-'}")


def describe_function(name, function):
    signature = inspect.signature(function)
    parameters = [p for p in signature.parameters.values() if p.name != "self" and not p.name.startswith("_")]
    listing(f"{name}() has", ("**" if p.kind is p.VAR_KEYWORD else p.name for p in parameters))
    listing(f"{name}() needs", (p.name for p in parameters if p.default is p.empty and p.kind is not p.VAR_KEYWORD))
    if not name.endswith("__init__"):
        print(f"{name}() returns: {inspect.formatannotation(signature.return_annotation)}")

    for position, p in enumerate(parameters, 1):
        if p.kind is p.POSITIONAL_OR_KEYWORD:
            print(f"{name}() argument {position}: {p.name}")
        if p.default is not p.empty:
            print(f"{name}() default of {p.name}: {p.default!r}")


def describe_class(name, cls):
    ours = [base for base in cls.__mro__ if base.__module__.startswith("lockstep_kms")]
    members = {member for base in ours for member in [*vars(base), *inspect.get_annotations(base)]}
    if issubclass(cls, Exception):
        members |= vars(cls("code", "message")).keys()
    members = {member for member in members if member in SPECIAL or not member.startswith("_")}
    listing(f"{name} has", members)
    listing(f"ancestry of {name} has", (base.__name__ for base in cls.__mro__))

    if dataclasses.is_dataclass(cls):
        print(f"{name} is a frozen dataclass: {cls.__dataclass_params__.frozen}")
    for member in members:
        if inspect.isroutine(getattr(cls, member, None)):
            describe_function(f"{name}.{member}", getattr(cls, member))
        if inspect.ismethod(getattr(cls, member, None)):
            print(f"{name}.{member} is a class method")


listing("lockstep_kms has", [*lockstep_kms.__all__, *({"Context"} & vars(lockstep_kms).keys())])
for exported in lockstep_kms.__all__:
    describe_class(exported, getattr(lockstep_kms, exported))
describe_class("envelope.Envelope", lockstep_kms.envelope.Envelope)
