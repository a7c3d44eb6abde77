//! The connection itself: PING, ECHO, SELECT, CLIENT, RESET, QUIT.

use bytes::Bytes;

use super::auth::client_name;
use super::errors::unhealthy;
use super::table::{Keys, OPEN, READ, Spec, TALK, command};
use super::{Session, Started, is, number, quoted, unknown_subcommand, wrong_arity};
use crate::resp::reply::Reply;

pub(super) static COMMANDS: &[Spec] = &[
    command(
        "PING [message]",
        -1,
        READ,
        Keys::NONE,
        "connection",
        "Returns PONG, or the message if one is given. Fails if the node has failed or rejects \
         writes.",
        ping,
    ),
    command(
        "ECHO message",
        2,
        READ,
        Keys::NONE,
        "connection",
        "Returns the message.",
        echo,
    ),
    command(
        "SELECT 0",
        2,
        TALK,
        Keys::NONE,
        "connection",
        "Selects database 0, the only database.",
        select,
    ),
    command(
        "CLIENT ID|INFO|GETNAME|SETNAME|SETINFO|HELP [argument ...]",
        -2,
        TALK,
        Keys::NONE,
        "connection",
        "Returns the ID or details of the connection, or gets or sets its name. SETINFO discards \
         its values.",
        client,
    ),
    command(
        "RESET",
        1,
        OPEN,
        Keys::NONE,
        "connection",
        "Resets the connection's protocol, consistency level, name, session and authentication.",
        reset,
    ),
    command(
        "QUIT",
        -1,
        OPEN,
        Keys::NONE,
        "connection",
        "Closes the connection after all pending replies have been sent.",
        quit,
    ),
];

fn ping(session: &mut Session, arguments: &[Bytes]) -> Started {
    if let Some(error) = unhealthy(session.backend()) {
        return error.into();
    }
    match arguments {
        [] => Reply::Simple("PONG").into(),
        [message] => Reply::Bulk(message.clone()).into(),
        _ => wrong_arity("ping").into(),
    }
}

fn echo(_: &mut Session, arguments: &[Bytes]) -> Started {
    Reply::Bulk(arguments[0].clone()).into()
}

fn select(session: &mut Session, arguments: &[Bytes]) -> Started {
    session.has_failed_select = number(&arguments[0]) != Some(0);
    if session.has_failed_select {
        Reply::error("only database 0 exists").into()
    } else {
        Reply::OK.into()
    }
}

/// Returns the error for a data command on a connection whose latest SELECT failed.
pub(super) fn no_database() -> Reply {
    Reply::error(
        "this connection selected a database that does not exist; configure the client to use \
         database 0, or send SELECT 0",
    )
}

fn client(session: &mut Session, arguments: &[Bytes]) -> Started {
    let subcommand = quoted(&arguments[0]).to_lowercase();
    let reply = match (&*subcommand, &arguments[1..]) {
        ("id", []) => Reply::Integer(i64::try_from(session.id).unwrap_or(i64::MAX)),
        ("info", []) => {
            let id = session.id;
            let name = String::from_utf8_lossy(&session.name);
            let version = session.protocol.version();
            Reply::text(format!(
                "id={id} name={name} db=0 user=default resp={version}\n"
            ))
        }
        ("getname", []) if session.name.is_empty() => Reply::Null,
        ("getname", []) => Reply::Bulk(session.name.clone()),
        ("setname", [name]) => match client_name(name) {
            Ok(name) => {
                session.name = name;
                Reply::OK
            }
            Err(error) => error,
        },
        ("setinfo", [option, _]) if is(option, "lib-name") || is(option, "lib-ver") => Reply::OK,
        ("setinfo", [option, _]) => {
            Reply::error(format!("unrecognized option '{}'", quoted(option)))
        }
        ("id" | "info" | "getname" | "setname" | "setinfo", _) => {
            wrong_arity(&format!("client|{subcommand}"))
        }
        _ => unknown_subcommand("CLIENT", &arguments[0]),
    };
    reply.into()
}

fn reset(session: &mut Session, _: &[Bytes]) -> Started {
    session.reset();
    Reply::Simple("RESET").into()
}

fn quit(_: &mut Session, _: &[Bytes]) -> Started {
    Started::Last(Reply::OK)
}
