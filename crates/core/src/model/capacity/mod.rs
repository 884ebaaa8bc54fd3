//! Rented cloud capacity: what pools may rent, the orders, the bill, the history of demand and its forecast.
//!
//! The leader decides what to rent (`decide::capacity`), within [`crate::rules::capacity`]. Another program carries the orders out and
//! reports what exists. Everything here requires [`crate::model::FeatureLevel::SPILLOVER`].

mod cloud;
mod order;
mod month;
mod account;
mod history;
mod forecast;
mod command;

pub use account::{Account, Bill, BilledCurrency, Failure, Obstacle, Rent, Shortage};
pub use cloud::{Cloud, CloudQuota, Isolation, LeadTime, MAX_CLOUD_NODES, MAX_CLOUD_TEMPLATE_BYTES, Prices, SpendingLimit, WaitingGoal};
pub use command::{CapacityAsk, CapacityCommand, PoolReport};
pub use forecast::{
    ExpectedHour, Forecast, ForecastError, MARGIN_PERMILLES, MARGIN_STEPS, MAX_LEAVING_PERCENT, Margins, Model, Outlook, SegmentForecast,
    WEEK_HOURS,
};
pub use history::{DemandHour, FillHistory, Growth, HISTORY_HOURS, HOUR, Hour, MAX_SEGMENTS, STEP, STEPS_PER_HOUR, Segment};
pub use month::Month;
pub use order::{MAX_ORDER_MESSAGE_BYTES, Order, OrderReport, OrderStage, Progress};

pub(crate) use account::{cost, gb_price};
pub(crate) use order::{Arrival, OrderNumber, RoomAtHome};
