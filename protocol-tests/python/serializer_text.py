"""Prints a descriptor with the content and the order that Confluent's Java library gives it.

That library is in no public registry of packages. It writes full names, the entries of maps as messages, and oneofs
after the other fields and without their options. Its server also drops custom options.
"""

import json

from google.protobuf.descriptor_pb2 import FieldDescriptorProto as Field


def literal(field, value):
    if field.message_type:
        members = []
        for inner, values in value.ListFields():
            name = f"[{inner.full_name}]" if inner.is_extension else inner.name
            printed = ", ".join(literals(inner, values))
            members.append(f"{name}: [{printed}]" if inner.is_repeated else f"{name}: {printed}")
        return "{\n" + ",\n".join(members) + "\n}"
    if field.enum_type:
        return field.enum_type.values_by_number[value].name
    return json.dumps(value.decode() if isinstance(value, bytes) else value, ensure_ascii=False)


def literals(field, values):
    return [literal(field, value) for value in (values if field.is_repeated else [values])]


class Printer:
    def __init__(self, file, has_custom_options):
        self.file, self.has_custom_options = file, has_custom_options

    def options(self, part):
        return [
            f"({field.full_name}) = {value}" if field.is_extension else f"{field.name} = {value}"
            for field, values in part.options.ListFields()
            for value in literals(field, values)
            if self.has_custom_options or not field.is_extension
        ]

    def statements(self, part):
        return [f"option {option};" for option in self.options(part)]

    def numbered(self, part, further=()):
        options = ", ".join([*self.options(part), *further])
        return f"{part.name} = {part.number} {options and f'[{options}]'};"

    def field(self, field):
        label = Field.Label.Name(field.label)[6:].lower()
        is_plain = self.file.syntax == "proto3" or field.HasField("oneof_index")
        if label == "optional" and is_plain and not field.proto3_optional:
            label = ""
        further = [f'json_name = "{field.json_name}"'] if not field.extendee else []
        if field.HasField("default_value"):
            is_text = field.type == Field.TYPE_STRING
            further.append(f"default = {json.dumps(field.default_value) if is_text else field.default_value}")
        return f"{label} {field.type_name or Field.Type.Name(field.type)[5:].lower()} {self.numbered(field, further)}"

    def head(self, keyword, part):
        yield f"{keyword} {part.name} {{"
        yield from (f"reserved {it.start} to {it.end - (keyword == 'message')};" for it in part.reserved_range)
        yield from (f'reserved "{name}";' for name in part.reserved_name)
        yield from self.statements(part)

    def types(self, scope, messages):
        for message in messages:
            yield from self.head("message", message)
            members = [it for it in message.field if it.HasField("oneof_index") and not it.proto3_optional]
            yield from (self.field(it) for it in message.field if it not in members)
            for index, oneof in enumerate(message.oneof_decl):
                if fields := [self.field(it) for it in members if it.oneof_index == index]:
                    yield from [f"oneof {oneof.name} {{", *fields, "}"]
            yield from (f"extensions {it.start} to {it.end - 1};" for it in message.extension_range)
            yield from [*self.types(message, message.nested_type), "}"]
        for enum in scope.enum_type:
            yield from [*self.head("enum", enum), *map(self.numbered, enum.value), "}"]
        yield from (f"extend {it.extendee} {{ {self.field(it)} }}" for it in scope.extension)

    def lines(self):
        file = self.file
        yield f'syntax = "{file.syntax or "proto2"}"; package {file.package};'
        for at, name in enumerate(file.dependency):
            yield f'import {"public" * (at in file.public_dependency)} "{name}";'
        yield from [*self.statements(file), *self.types(file, file.message_type)]
        for service in file.service:
            yield from [f"service {service.name} {{", *self.statements(service)]
            for it in service.method:
                yield f"rpc {it.name} ({'stream ' * it.client_streaming}{it.input_type})"
                yield from [
                    f"returns ({'stream ' * it.server_streaming}{it.output_type}) {{",
                    *self.statements(it),
                    "}",
                ]
            yield "}"


def text_of(file, has_custom_options=True):
    return "\n".join(Printer(file, has_custom_options).lines())
